# Tenants of a cluster without Kubernetes, with the fields of the Tenant resource. Omitted fields have their defaults (docs/api/limits.md).
tenants:
  - name: acme
    grants: [{name: admin, admin: true}]
  - name: small
    quota: {storage: 4Mi, keys: 1000}
    limits: {maxKeyLength: 32, maxValueSize: 16Ki}
    ttl: {max: 720h}
    rateLimit: {requestsPerSecond: 5}
