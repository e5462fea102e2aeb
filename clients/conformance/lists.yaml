# Lists of strings, used as queues and stacks.

- scenario: a queue is pushed to at one end and popped at the other
  steps:
  - {call: push, with: {key: jobs, values: [a, b]}, gives: {count: 2, values: []}, keep: {first: revision}}
  - {call: push, with: {key: jobs, values: ["\xfc \" \\ \n", ""], if_revision: $first}, gives: {count: 4}}
  - {call: pop, with: {key: jobs, end: head}, gives: {count: 3, values: [a]}}
  - {call: pop, with: {key: jobs, end: head, count: 2}, gives: {count: 1, values: [b, "\xfc \" \\ \n"]}}
  - {call: pop, with: {key: jobs, count: 1000}, gives: {count: 0, values: [""]}, keep: {empty: revision}}
  - {call: pop, with: {key: jobs}, gives: {count: 0, values: [], revision: $empty}}
  - {call: get, with: {key: jobs}, gives: {value: '[]', content_type: application/json}}

- scenario: several elements go one after the other
  steps:
  - {call: push, with: {key: a, values: [x, y, z], end: head}}
  - {call: get, with: {key: a}, gives: {value: '["z","y","x"]'}}
  - {call: pop, with: {key: a, count: 2}, gives: {values: [x, y]}}
  - {call: scan, gives: {items: [{key: a, kind: list, value: '["z"]', expires_at: null}]}}

- scenario: a list keeps its expiry unless it is told another
  steps:
  - {call: push, with: {key: a, values: [x], ttl: 3600}}
  - {call: push, with: {key: a, values: [y, z]}}
  - {call: scan, gives: {items: [{value: '["x","y","z"]'}]}}
  - {call: pop, with: {key: a, ttl: 1}, gives: {values: [z]}}
  - {call: get, with: {key: a}, gives: null, within: 10}

- scenario: what is no list stays as it is
  steps:
  - {call: pop, with: {key: a}, fails: {code: key-not-found, status: 404}}
  - {call: put, with: {key: a, value: one, content_type: text/plain}, keep: {first: revision}}
  - {call: push, with: {key: a, values: [x]}, fails: {code: kind-mismatch, status: 409}}
  - {call: pop, with: {key: a}, fails: {code: kind-mismatch}}
  - {call: push, with: {key: b, values: [x], if_revision: $first}, fails: {code: precondition-failed, current_revision: 0}}
  - {call: pop, with: {key: a, count: 1001}, fails: {code: invalid-body, status: 400, pointer: /count}}
  - {call: get, with: {key: a}, gives: {value: one, revision: $first}}

- scenario: lists change within a batch
  steps:
  - call: batch
    with:
      operations:
      - {op: push, key: a, values: [x, y, z]}
      - {op: pop, key: a, end: head, count: 2}
      - {op: push, key: b, values: [w], end: head, ttl: 60}
    gives:
      updated: [a, b]
      results: [{status: 201, count: 3}, {status: 204, count: 1, values: [x, y]}, {status: 201, count: 1}]
  - call: transaction
    with: {checks: [{key: b, exists: true}], then: [{op: pop, key: b}, {op: push, key: a, values: [w]}], otherwise: []}
    gives: {succeeded: true, results: [{values: [w]}, {count: 2}]}
  - {call: get, with: {key: a}, gives: {value: '["z","w"]'}}
