# The tenants of a cluster without Kubernetes: the fields of a Tenant resource. What is left out has its default (docs/api/limits.md).
tenants:
  - name: acme
  - name: small
    quota: {storage: 4Mi, keys: 1000}
    limits: {maxKeyLength: 32, maxValueSize: 16Ki}
    ttl: {max: 720h}
    rateLimit: {requestsPerSecond: 5}
