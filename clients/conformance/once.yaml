# Idempotent writes. The client sends a step's `key` as its Idempotency-Key.

- scenario: a change that is made again with its key is made once
  steps:
  - {call: add, key: one, with: {key: n, amount: 5}, gives: {value: 5}, keep: {first: revision}}
  - {call: add, with: {key: n, amount: 1}, gives: {value: 6}}
  - {call: add, key: one, with: {key: n, amount: 5}, gives: {value: 5, revision: $first}}
  - {call: get, with: {key: n}, gives: {value: "6"}}
  - {call: add, key: two, with: {key: n, amount: 5}, gives: {value: 11}}

- scenario: a key belongs to one change
  steps:
  - {call: push, key: three, with: {key: l, values: [a]}}
  - {call: push, key: three, with: {key: l, values: [b]}, fails: {code: idempotency-mismatch, status: 422, outcome: not-applied}}
  - {call: pop, key: four, with: {key: l}, gives: {values: [a], count: 0}}
  - {call: push, with: {key: l, values: [c]}}
  - {call: pop, key: four, with: {key: l}, gives: {values: [a], count: 0}}

- scenario: what was refused is judged again
  steps:
  - {call: create, with: {key: a, value: one}}
  - {call: create, key: five, with: {key: a, value: two}, fails: {code: key-exists}}
  - {call: delete, with: {key: a}}
  - {call: create, key: five, with: {key: a, value: two}, gives: {created: true}, keep: {made: revision}}
  - {call: create, key: five, with: {key: a, value: two}, gives: {created: true, revision: $made}}

- scenario: a patch that no longer fits was made before
  steps:
  - {call: create, with: {key: o, value: {json: {n: 1}}}}
  - {call: patch, key: six, with: {key: o, steps: [{op: remove, path: /n}]}, gives: {record: {value: '{}'}}, keep: {patched: revision}}
  - {call: patch, with: {key: o, merge: {m: 2}}}
  - {call: patch, key: six, with: {key: o, steps: [{op: remove, path: /n}]}, gives: {record: {value: '{}'}, revision: $patched}}

- scenario: a batch and a transaction are done once
  steps:
  - {call: batch, key: seven, with: {operations: [{op: add, key: n, amount: 1}, {op: put, key: a, value: one}]}, gives: {updated: [n, a]}, keep: {batch: revision}}
  - {call: batch, key: seven, with: {operations: [{op: add, key: n, amount: 1}, {op: put, key: a, value: one}]}, gives: {updated: [n, a], revision: $batch}}
  - call: transaction
    key: eight
    with: {checks: [{key: lock, exists: false}], then: [{op: put, key: lock, value: me}], otherwise: [{op: add, key: n, amount: 1}]}
    gives: {succeeded: true}
  - call: transaction
    key: eight
    with: {checks: [{key: lock, exists: false}], then: [{op: put, key: lock, value: me}], otherwise: [{op: add, key: n, amount: 1}]}
    gives: {succeeded: true}
  - {call: get, with: {key: n}, gives: {value: "1"}}
