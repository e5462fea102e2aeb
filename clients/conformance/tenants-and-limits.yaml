# A token's identity, and a tenant's usage, quotas, access modes and rate limit.

- scenario: a token says whose it is
  steps:
  - {call: whoami, gives: {tenant: acme, scope: [read, write], expires_at: null}}

- scenario: the usage is what is there
  tenant: small
  steps:
  - {call: usage, gives: {storage: {used: 0, provisioned: 2048}, keys: {used: 0, provisioned: 3}}}
  - {call: put, with: {key: abc, value: seven.., meta: {me: x}}}
  - {call: usage, gives: {storage: {used: 13}, keys: {used: 1}}}
  - {call: delete, with: {key: abc}}
  - {call: usage, gives: {storage: {used: 0}, keys: {used: 0}}}

- scenario: what is too much is refused, and changes nothing
  tenant: small
  steps:
  - {call: put, with: {key: {repeat: k, times: 33}, value: one}, fails: {code: invalid-key, status: 400, limit: 32}}
  - {call: put, with: {key: a, value: {repeat: x, times: 1025}}, fails: {code: value-too-large, status: 413, limit: 1024}}
  - {call: put, with: {key: a, value: one, ttl: 3601}, fails: {code: invalid-ttl, status: 400}}
  - {call: usage, gives: {storage: {used: 0}, keys: {used: 0}}}
  - {call: batch, with: {operations: [{op: put, key: a, value: one}, {op: put, key: b, value: one}, {op: put, key: c, value: one}]}}
  - {call: put, with: {key: d, value: one}, fails: {code: key-count-exceeded, status: 403, limit: 3}}
  - {call: put, with: {key: a, value: {repeat: x, times: 1024}}, gives: {created: false}}
  - {call: count, gives: 3}

- scenario: a tenant that may only read
  tenant: reader
  steps:
  - {call: put, with: {key: a, value: one}, fails: {code: tenant-read-only, status: 403, retryable: false, outcome: not-applied}}
  - {call: delete, with: {key: a}, fails: {code: tenant-read-only}}
  - {call: get, with: {key: a}, gives: null}

- scenario: a tenant that may do nothing
  tenant: barred
  steps:
  - {call: get, with: {key: a}, fails: {code: tenant-suspended, status: 403}}
  - {call: usage, fails: {code: tenant-suspended}}

- scenario: a client that repeats waits until there is room for the next request
  tenant: slow
  steps:
  - {call: put, with: {key: a, value: one}, gives: {created: true}}
  - {call: get, with: {key: a}, gives: {value: one}}
