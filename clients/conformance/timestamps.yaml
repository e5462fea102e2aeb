# Writes with a client timestamp. A deleted record leaves a tombstone, so each scenario uses its own keys.

- scenario: an older write does not replace a later one
  steps:
  - {call: put, with: {key: dated/put, value: late, timestamp: 2000}, gives: {created: true}}
  - {call: put, with: {key: dated/put, value: early, timestamp: 1999}, fails: {code: stale-timestamp, status: 409, current_timestamp: 2000}}
  - {call: update, with: {key: dated/put, value: early, timestamp: 1999}, fails: {code: stale-timestamp, current_timestamp: 2000}}
  - {call: get, with: {key: dated/put}, gives: {value: late}}
  - {call: put, with: {key: dated/put, value: equal, timestamp: 2000}, gives: {created: false}}
  - {call: put, with: {key: dated/put, value: without}}
  - {call: put, with: {key: dated/put, value: early, timestamp: 2001}, fails: {code: stale-timestamp}}
  - {call: get, with: {key: dated/put}, gives: {value: without}}
  - {call: put, with: {key: dated/put, value: soon, timestamp: 99999999999999}, fails: {code: timestamp-in-future, status: 400}}

- scenario: an older write does not bring a deleted record back
  steps:
  - {call: delete, with: {key: dated/gone, timestamp: 2000}, gives: false}
  - {call: create, with: {key: dated/gone, value: early, timestamp: 1999}, fails: {code: stale-timestamp, current_timestamp: 2000}}
  - {call: get, with: {key: dated/gone}, gives: null}
  - {call: create, with: {key: dated/gone, value: late, timestamp: 2001}, gives: {created: true}}

- scenario: counters, lists and batches have timestamps, too
  steps:
  - {call: add, with: {key: dated/counter, amount: 1, timestamp: 2000}, gives: {value: 1}}
  - {call: add, with: {key: dated/counter, amount: 1, timestamp: 1999}, fails: {code: stale-timestamp}}
  - {call: push, with: {key: dated/list, values: [a], timestamp: 2000}, gives: {count: 1}}
  - {call: pop, with: {key: dated/list, timestamp: 1999}, fails: {code: stale-timestamp}}
  - call: batch
    with: {operations: [{op: put, key: dated/a, value: "1", timestamp: 2000}, {op: delete, key: dated/list, timestamp: 1999}]}
    fails: {code: stale-timestamp, pointer: /ops/1, current_timestamp: 2000}
  - {call: get, with: {key: dated/a}, gives: null}
