# Export and import of a tenant's records.

- scenario: what is exported is imported as it was
  steps:
  - call: batch
    with:
      operations:
      - {op: put, key: a, value: "line\u2028 \u0085 two", content_type: text/csv, meta: {owner: ann}, ttl: 3600}
      - {op: put, key: b, value: {bytes: [255, 0]}}
      - {op: put, key: b/1, value: {json: {n: 1}}}
      - {op: add, key: n, amount: 7}
      - {op: push, key: l, values: [x, "\n"]}
  - call: export_records
    gives:
    - {key: a, kind: string, value: "line\u2028 \u0085 two", content_type: text/csv, meta: {owner: ann}}
    - {key: b, kind: bytes, value: {bytes: [255, 0]}, expires_at: null}
    - {key: b/1, kind: json, value: '{"n":1}'}
    - {key: l, kind: list}
    - {key: n, kind: counter, value: "7"}
  - {call: export_records, with: {start_after: b}, gives: [{key: b/1}, {key: l}, {key: n}]}
  - {call: export_records, with: {prefix: b}, gives: [{key: b}, {key: b/1}]}
  - {call: import_records, with: {exported: {}}, gives: {imported: 5, skipped: 0}}
  - call: scan
    gives:
      items:
      - {key: a, kind: string, value: "line\u2028 \u0085 two", content_type: text/csv, meta: {owner: ann}}
      - {key: b, kind: bytes, value: {bytes: [255, 0]}, expires_at: null}
      - {key: b/1, kind: json, value: '{"n":1}'}
      - {key: l, kind: list, value: '["x","\n"]'}
      - {key: n, kind: counter, value: "7"}

- scenario: an import says what becomes of keys that are there
  steps:
  - {call: put, with: {key: b, value: old}}
  - call: import_records
    with: {records: [{op: put, key: a, value: new}, {op: put, key: b, value: new}], on_conflict: fail}
    fails: {code: key-exists, status: 409}
  - {call: get, with: {key: a}, gives: null}
  - call: import_records
    with: {records: [{op: put, key: a, value: new}, {op: put, key: b, value: new}], on_conflict: skip}
    gives: {imported: 1, skipped: 1}
  - {call: get, with: {key: b}, gives: {value: old}}
  - call: import_records
    with: {records: [{op: put, key: b, value: new}]}
    gives: {imported: 1, skipped: 0}
    keep: {last: revision}
  - {call: get, with: {key: b}, gives: {value: new, revision: $last}}
  - {call: import_records, with: {records: []}, gives: {imported: 0, skipped: 0, revision: null}}
  - {call: import_records, with: {records: [{op: delete, key: b}]}, fails: {code: invalid-body, pointer: /1/op}}

- scenario: a copy keeps the timestamp
  steps:
  - {call: put, with: {key: copied, value: one, timestamp: 1700000000000}}
  # If the copy dropped the timestamp, the record would get the current time.
  - {call: import_records, with: {exported: {}}, gives: {imported: 1}}
  - {call: put, with: {key: copied, value: early, timestamp: 1699999999999}, fails: {code: stale-timestamp, current_timestamp: 1700000000000}}
  - {call: put, with: {key: copied, value: later, timestamp: 1700000000001}}
