# Updates and patches of existing records, and counters.

- scenario: a change needs a record
  steps:
  - {call: update, with: {key: a, value: one}, fails: {code: key-not-found, status: 404, retryable: false, outcome: not-applied}}
  - {call: patch, with: {key: a, ttl: 60}, fails: {code: key-not-found}}
  - {call: get, with: {key: a}, gives: null}

- scenario: a change leaves alone what it does not name
  steps:
  - {call: put, with: {key: a, value: one, content_type: text/plain, meta: {owner: ann, team: x}, ttl: 3600}, keep: {first: revision}}
  - {call: patch, with: {key: a, meta: {team: "", place: "\xfc"}}, gives: {record: {value: one, kind: string, meta: {owner: ann, place: "\xfc"}}}}
  - {call: update, with: {key: a, value: two, content_type: text/plain}, gives: {record: {value: two, create_revision: $first}}, keep: {third: revision}}
  - {call: update, with: {key: a, value: "", content_type: text/plain, if_revision: $third}, gives: {record: {value: "", meta: {owner: ann}}}}
  - {call: update, with: {key: a, value: three, content_type: text/plain, if_revision: $third}, fails: {code: precondition-failed}}
  - {call: patch, with: {key: a, ttl: 0}, gives: {record: {value: "", expires_at: null}}}
  - {call: update, with: {key: a, value: "1", content_type: application/json}, fails: {code: kind-mismatch, status: 409}}

- scenario: a JSON value takes patches
  steps:
  - {call: create, with: {key: a, value: {json: {state: new, note: 1}}}}
  - {call: patch, with: {key: a, merge: {state: paid, note: null}}, gives: {record: {value: '{"state":"paid"}'}}}
  - {call: patch, with: {key: a, steps: [{op: add, path: /tags, value: [x]}]}, gives: {record: {value: '{"state":"paid","tags":["x"]}'}}}
  - {call: patch, with: {key: a, steps: [{op: test, path: /state, value: new}]}, fails: {code: conflict, status: 409, pointer: /state}}
  - {call: put, with: {key: b, value: text, content_type: text/plain}}
  - {call: patch, with: {key: b, merge: {a: 1}}, fails: {code: kind-mismatch, status: 409}}

- scenario: an update replaces the whole document
  steps:
  - {call: create, with: {key: a, value: {json: {a: 1, b: 2, c: 3, d: 4}}}}
  - {call: update, with: {key: a, value: '{"a":1,"b":2,"c":3}'}, gives: {record: {value: '{"a":1,"b":2,"c":3}'}}}
  - {call: update, with: {key: a, value: '{"a":1,"b":2}', content_type: application/json}, key: shrink, keep: {first: revision}}
  - {call: update, with: {key: a, value: '{"a":1,"b":2}', content_type: application/json}, key: shrink, gives: {revision: $first}}
  - {call: batch, with: {operations: [{op: update, key: a, value: {json: {a: 1}}}]}}
  - {call: get, with: {key: a}, gives: {value: '{"a":1}'}}

- scenario: a counter adds up
  steps:
  - {call: add, with: {key: a, amount: 5}, gives: {value: 5}}
  - {call: add, with: {key: a, amount: -2, min: 0}, gives: {value: 3}, keep: {second: revision}}
  - {call: add, with: {key: a, amount: -4, min: 0}, fails: {code: out-of-bounds, status: 409}}
  - {call: add, with: {key: a, amount: 1, max: 3}, fails: {code: out-of-bounds}}
  - {call: add, with: {key: a, amount: 9223372036854775804, if_revision: $second}, gives: {value: 9223372036854775807}}
  - {call: add, with: {key: a, amount: 1, if_revision: $second}, fails: {code: precondition-failed}}
  - {call: get, with: {key: a}, gives: {value: "9223372036854775807"}}
  - {call: put, with: {key: b, value: text, content_type: text/plain}}
  - {call: add, with: {key: b, amount: 1}, fails: {code: kind-mismatch}}

- scenario: an update without a media type keeps the kind and the media type
  steps:
  - {call: create, with: {key: a, value: one}}
  - {call: update, with: {key: a, value: two}, gives: {record: {kind: string, value: two}}}
  - {call: update, with: {key: a, value: ""}, gives: {record: {kind: string, value: ""}}}
  - {call: update, with: {key: a, value: {bytes: [255]}}, fails: {code: kind-mismatch}}
  - {call: put, with: {key: b, value: one, content_type: image/png}}
  - {call: update, with: {key: b, value: ""}, gives: {record: {kind: bytes, value: "", content_type: image/png}}}
