# Writes that depend on a lock, or on the creation of any record.

- scenario: a check of the creation survives an update but not a new record
  steps:
  - {call: put, with: {key: a, value: one}, keep: {created: revision}}
  - {call: put, with: {key: a, value: two}}
  - {call: transaction, with: {checks: [{key: a, create_revision: $created}], then: [], otherwise: []}, gives: {succeeded: true}}
  - {call: transaction, with: {checks: [{key: a, create_revision: 0}], then: [], otherwise: []}, gives: {succeeded: false}}
  - {call: delete, with: {key: a}}
  - {call: transaction, with: {checks: [{key: a, create_revision: 0}], then: [], otherwise: []}, gives: {succeeded: true}}
  - {call: put, with: {key: a, value: three}}
  - {call: transaction, with: {checks: [{key: a, create_revision: $created}], then: [], otherwise: []}, gives: {succeeded: false}}

- scenario: only the holder of a lock can make a fenced write
  steps:
  - {call: lock, with: {key: l, ttl: 60}}
  # A renewal changes the revision in the same way.
  - {call: patch, with: {key: l, ttl: 60}}
  - {call: batch, with: {checks: [{lock: l}], operations: [{op: add, key: n, amount: 1}]}, gives: {updated: [n]}}
  - {call: transaction, with: {checks: [{lock: l}], then: [{op: add, key: n, amount: 1}], otherwise: []}, gives: {succeeded: true}}
  - {call: unlock, with: {key: l}, gives: true}
  - {call: create, with: {key: l, value: {json: {holder: next, id: "0"}}}}
  - call: batch
    with: {checks: [{lock: l}], operations: [{op: add, key: n, amount: 1}]}
    fails: {code: precondition-failed, status: 412, pointer: /if/0, outcome: not-applied}
  - {call: transaction, with: {checks: [{lock: l}], then: [{op: add, key: n, amount: 1}], otherwise: []}, gives: {succeeded: false}}
  - {call: get, with: {key: n}, gives: {value: "2"}}
