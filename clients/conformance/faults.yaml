# Faults between a client and its member. These scenarios go through fault_proxy.py.

- scenario: a call survives a silent connection
  client: {timeout: 0.5}
  steps:
  - {call: put, with: {key: a, value: one}}
  - {call: fault, with: {name: silence}}
  - {call: get, with: {key: a}, gives: {value: one}}
  - {call: fault, with: {name: silence}}
  - {call: add, with: {key: n, amount: 1}, gives: {value: 1}}

# One attempt on each of the connections would take 30 s.
- scenario: a call does not try every connection of a dead pool
  client: {timeout: 0.5, retries: 10}
  steps:
  - {call: fault, with: {name: slow}}
  - {call: put, with: {key: a, value: one}, copies: 20}
  - {call: fault, with: {name: silence}}
  - {call: get, with: {key: a}, gives: {value: one}}

- scenario: a call continues with the next endpoint
  client: {timeout: 0.5, endpoints: [dead, proxy]}
  steps:
  - {call: add, with: {key: n, amount: 1}, gives: {value: 1}}
  - {call: lock, with: {key: l, ttl: 60}}
  - {call: unlock, with: {key: l}, gives: true}

- scenario: a client works after cancellations at every point of a call
  client: {}
  steps:
  - {call: fault, with: {name: slow}}
  - {call: get, with: {key: a}, copies: 120, cancel_within: 0.1}
  - {call: put, with: {key: a, value: one}, copies: 120, cancel_within: 0.3}
  # The delay of this write lets the earlier ones arrive. Otherwise, one could arrive during the next scenario.
  - {call: delete, with: {key: absent}}
  - {call: fault, with: {name: none}}
  - {call: add, with: {key: n, amount: 1}, gives: {value: 1}}
  - {call: get, with: {key: n}, gives: {value: "1"}}

- scenario: a lock that is cancelled at any point leaves no record
  client: {}
  steps:
  - {call: fault, with: {name: slow}}
  - {call: lock_and_unlock, with: {key: $copy, ttl: 60}, copies: 25, cancel_within: 0.5}
  # The delay of this write lets the earlier ones arrive.
  - {call: delete, with: {key: absent}}
  - {call: scan, gives: {items: []}, within: 10}
  - {call: lock_and_unlock, with: {key: "0", ttl: 60}}

- scenario: a write whose reply is lost is applied once and returns its result
  client: {}
  steps:
  - {call: fault, with: {name: lose-reply}}
  - {call: put, with: {key: a, value: one}, gives: {created: true}, keep: {put: revision}}
  - {call: get, with: {key: a}, gives: {revision: $put}}
  - {call: fault, with: {name: lose-reply}}
  - {call: update, with: {key: a, value: two, if_revision: $put}, gives: {record: {value: two}}}
  - {call: fault, with: {name: lose-reply}}
  - {call: delete, with: {key: a}, gives: true}
  - {call: fault, with: {name: lose-reply}}
  - {call: create, with: {key: j, value: {json: {n: 1}}}, gives: {created: true}}
  - {call: fault, with: {name: lose-reply}}
  - {call: patch, with: {key: j, steps: [{op: remove, path: /n}]}, gives: {record: {value: '{}'}}}
  - {call: fault, with: {name: lose-reply}}
  - {call: add, with: {key: n, amount: 1}, gives: {value: 1}}
  - {call: fault, with: {name: lose-reply}}
  - {call: push, with: {key: l, values: [a, b]}, gives: {count: 2}}
  - {call: fault, with: {name: lose-reply}}
  - {call: pop, with: {key: l}, gives: {values: [b], count: 1}}
  - {call: fault, with: {name: lose-reply}}
  - {call: batch, with: {operations: [{op: add, key: n, amount: 1}, {op: create, key: b/1, value: one}]}, gives: {updated: [n, b/1]}}
  - {call: fault, with: {name: lose-reply}}
  - call: transaction
    with: {checks: [{key: b/2, exists: false}], then: [{op: put, key: b/2, value: two}], otherwise: [{op: add, key: n, amount: 1}]}
    gives: {succeeded: true}
  - {call: fault, with: {name: lose-reply}}
  - {call: delete_range, with: {prefix: b/}, gives: {deleted: 2}}
  - {call: fault, with: {name: none}}
  - {call: scan, gives: {items: [{key: j}, {key: l, value: '["a"]'}, {key: n, value: "2"}]}}

- scenario: a write that is reported as not applied is not applied later
  client: {timeout: 0.5}
  steps:
  - {call: create, with: {key: a, value: one}}
  - {call: fault, with: {name: hold-write}}
  - {call: create, with: {key: a, value: two}, fails: {code: key-exists, outcome: not-applied}}
  # With its own key, this write does not advance the sequence of the held one.
  - {call: delete, key: after-the-held-write, with: {key: a}, gives: true}
  - {call: fault, with: {name: none}}
  - {call: get, with: {key: a}, gives: null}

- scenario: an update removes a field although the reply to its first request is lost
  client: {}
  steps:
  - {call: create, with: {key: j, value: {json: {a: 1, b: 2}}}}
  - {call: fault, with: {name: lose-reply}}
  - {call: update, with: {key: j, value: '{"a":1}'}, gives: {record: {value: '{"a":1}'}}}
  - {call: fault, with: {name: none}}

- scenario: a lock is acquired and released although the replies are lost
  client: {}
  steps:
  - {call: fault, with: {name: lose-reply}}
  - {call: lock, with: {key: l, ttl: 60}, keep: {fence: fencing_number}}
  - {call: scan, gives: {items: [{key: l, create_revision: $fence}]}}
  - {call: fault, with: {name: lose-reply}}
  - {call: unlock, with: {key: l}, gives: true}
  - {call: fault, with: {name: none}}
  - {call: count, gives: 0}

# Without retries, the load is exactly 100 requests per second.
- scenario: a holder keeps its locks at five times its tenant's rate limit
  tenant: busy
  client: {retries: 0}
  steps:
  - {call: lock, with: {key: a, ttl: 3}}
  - {call: lock, with: {key: b, ttl: 3}}
  - {call: lock, with: {key: c, ttl: 3}}
  - {call: lock, with: {key: d, ttl: 3}}
  - {call: put, with: {key: load, value: x}, copies: 500, start_within: 5}
  - {call: unlock, with: {key: a}, gives: true}
  - {call: unlock, with: {key: b}, gives: true}
  - {call: unlock, with: {key: c}, gives: true}
  - {call: unlock, with: {key: d}, gives: true}

- scenario: a mirror shows a batch that arrives in pieces as a whole
  client: {}
  steps:
  - {call: put, with: {key: m/a, value: old}}
  - {call: mirror, with: {prefix: m/}, gives: {items: [{key: m/a}]}}
  - {call: fault, with: {name: slow}}
  - call: batch
    with: {operations: [{op: delete, key: m/a}, {op: put, key: m/b, value: new}, {op: put, key: m/c, value: new}]}
  - {call: mirror, with: {prefix: m/}, gives: {items: [{key: m/b}, {key: m/c}]}}

- scenario: a mirror catches up after a silent connection
  client: {timeout: 0.5}
  steps:
  - {call: put, with: {key: m/a, value: one}}
  - {call: mirror, with: {prefix: m/}, gives: {items: [{key: m/a}]}}
  - {call: fault, with: {name: silence}}
  - {call: batch, with: {operations: [{op: delete, key: m/a}, {op: put, key: m/b, value: two}]}}
  - {call: mirror, with: {prefix: m/}, gives: {items: [{key: m/b, value: two}]}}
