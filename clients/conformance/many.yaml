# Batches, transactions, multi-key reads and scans.

- scenario: a batch says which records it has changed
  steps:
  - {call: put, with: {key: a, value: one, content_type: text/plain}}
  - call: batch_of_each
    with:
      operations:
      - {op: update, key: a, value: two}
      - {op: update, key: b, value: two}
      - {op: put, key: c, value: {bytes: [255, 0]}, ttl: 60}
      - {op: add, key: n, amount: 2, max: 5}
      - {op: delete, key: d}
    gives:
      updated: [a, c, n]
      results:
      - {key: a, status: 204, code: null}
      - {key: b, status: 404, code: key-not-found, revision: null}
      - {key: c, status: 201}
      - {key: n, value: "2"}
      - {key: d, status: 204, revision: null}
  - {call: get, with: {key: a}, gives: {value: two}}

- scenario: a batch is done whole or not at all
  steps:
  - {call: put, with: {key: a, value: one, content_type: text/plain}, keep: {first: revision}}
  - call: batch
    with: {operations: [{op: put, key: b, value: one}, {op: create, key: a, value: two}]}
    fails: {code: key-exists, status: 409, pointer: /ops/1, current_revision: $first}
  - {call: get, with: {key: b}, gives: null}
  - call: batch
    with:
      operations:
      - {op: put, key: b, value: {json: [1, null]}, if_revision: 0}
      - {op: update, key: a, meta: {owner: ann}, if_revision: $first}
      - {op: delete, key: a, if_exists: true}
    gives: {updated: [b, a], results: [{status: 201}, {status: 204}, {status: 204}]}
  - {call: scan, gives: {items: [{key: b, value: '[1,null]'}]}}
  - {call: batch, with: {operations: [{op: delete, key: a, if_exists: true}]}, fails: {code: precondition-failed, pointer: /ops/0}}

- scenario: a transaction does one of two lists
  steps:
  - call: transaction
    with: {checks: [{key: lock, exists: false}], then: [{op: put, key: lock, value: me}], otherwise: [{op: add, key: misses, amount: 1}]}
    gives: {succeeded: true, results: [{key: lock, status: 201}]}
    keep: {taken: revision}
  - call: transaction
    with: {checks: [{key: lock, exists: false}], then: [{op: put, key: lock, value: me}], otherwise: [{op: add, key: misses, amount: 1}]}
    gives: {succeeded: false, results: [{key: misses, value: "1"}]}
  - call: transaction
    with: {checks: [{key: lock, revision: $taken}, {key: misses, exists: true}], then: [{op: delete, key: lock}, {op: create, key: misses, value: x}], otherwise: []}
    fails: {code: key-exists, pointer: /then/1}
  - {call: get, with: {key: lock}, gives: {value: me, revision: $taken}}

- scenario: several records are read as of one moment
  steps:
  - {call: batch, with: {operations: [{op: put, key: a, value: one}, {op: put, key: b/.., value: two}]}, keep: {written: revision}}
  - {call: get_many, with: {keys: [b/.., none, a]}, gives: {items: [{key: b/.., value: two}, {key: a, value: one}], left: [], revision: $written}}
  - {call: get_many, with: {keys: [none]}, gives: {items: []}}
  - {call: get_many, with: {keys: [""]}, fails: {code: invalid-key, status: 400}}

- scenario: several records are read whole, although they exceed one response
  steps:
  # A list is stored as JSON, so a page only copies it. On a busy machine, a debug build cannot encode 8 MB of text within the deadline.
  - {call: push, with: {key: a, values: [{repeat: x, times: 1000000}]}}
  - {call: put, with: {key: b, value: one}, keep: {written: revision}}
  - call: get_many
    with: {keys: [a, a, a, a, a, a, a, a, a, none, b]}
    gives:
      items: [{key: a}, {key: a}, {key: a}, {key: a}, {key: a}, {key: a}, {key: a}, {key: a}, {key: a}, {key: b, value: one}]
      left: []
      revision: $written

- scenario: a scan goes on until there is no cursor
  steps:
  - call: batch
    with:
      operations: [{op: put, key: a, value: "1"}, {op: put, key: b/1, value: "2"}, {op: put, key: b/2, value: "3"}, {op: put, key: c, value: "4"}]
  - {call: count, gives: 4}
  - {call: count, with: {prefix: b/}, gives: 2}
  - {call: count, with: {start: b, end: c}, gives: 2}
  - {call: scan, with: {limit: 3, reverse: true}, gives: {items: [{key: c, value: "4"}, {key: b/2}, {key: b/1}]}, keep: {next: cursor}}
  - {call: scan, with: {limit: 3, reverse: true, cursor: $next}, gives: {items: [{key: a}], cursor: null}}
  - {call: scan, with: {limit: 3, cursor: $next}, fails: {code: invalid-cursor, status: 400}}
  - {call: scan, with: {prefix: b/, keys_only: true}, gives: {items: [{key: b/1, value: null}, {key: b/2, value: null}], cursor: null}}
  - {call: scan, with: {start: b/2, end: c}, gives: {items: [{key: b/2}]}}
  - {call: scan, with: {delimiter: /}, gives: {items: [{key: a}, {key: c}], prefixes: [b/]}}
  - {call: scan, with: {prefix: b/, delimiter: /}, gives: {items: [{key: b/1}, {key: b/2}], prefixes: []}}
  - {call: scan, with: {max_bytes: 1}, gives: {items: [{key: a}]}}
  - {call: scan, with: {limit: 1001}, fails: {code: invalid-parameter, pointer: limit, status: 400}}
