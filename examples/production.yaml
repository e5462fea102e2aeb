# A production cluster: five members that tolerate two failures, spread over zones and protected from deletion. Adjust the StorageClass
# and the sizes. docs/operations/production.md explains the fields, and lists those that depend on your platform.
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: prod
spec:
  replicas: 5
  storage:
    size: 50Gi
    # A class with fast, durable writes: every acknowledged write waits for the disks of a majority.
    storageClassName: fast
    autoGrow:
      max: 200Gi
    retention:
      whenDeleted: Retain
  resources:
    requests:
      cpu: "1"
    limits:
      # Also the request, because the caches grow with the limit.
      memory: 2Gi
  # Members never share a node, and prefer different zones.
  spread: Required
  tolerations:
  - key: dedicated
    operator: Equal
    value: storage
    effect: NoSchedule
  podAnnotations:
    example.com/team: platform
  tls:
    mode: Required
  tenancy:
    defaults:
      quota:
        storage: 1Gi
    ceilings:
      quota:
        storage: 10Gi
      limits:
        maxValueSize: 1Mi
  limits:
    requestTimeout: 2s
  deletionProtection: true
---
apiVersion: kvfleet.dev/v1alpha1
kind: Tenant
metadata:
  name: orders
spec:
  clusterRef:
    name: prod
  quota:
    storage: 5Gi
    keys: 5000000
  rateLimit:
    requestsPerSecond: 5000
  deletionPolicy: Retain
