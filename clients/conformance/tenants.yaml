# The tenants that the scenarios and tests/rest need, in the format of `kvnode --tenants`.
tenants:
- name: acme
- name: small
  quota: {storage: 2Ki, keys: 3}
  limits: {maxKeyLength: 32, maxValueSize: 1Ki, maxMetadataSize: 64}
  ttl: {max: 1h}
- name: reader
  access: ReadOnly
- name: barred
  access: Suspended
- name: slow
  rateLimit: {requestsPerSecond: 1, burst: 1}
- name: busy
  rateLimit: {requestsPerSecond: 20, burst: 20}
- name: cache
  quota: {keys: 2}
  eviction: LeastRecentlyUsed
- name: team
  grants:
  - {name: admin, admin: true}
  - {name: web, serviceAccount: shop/web, rules: [{scopes: [read, write], prefix: carts/}]}
