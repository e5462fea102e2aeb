# A store of small objects under strict limits: keys of at most 32 characters, values of at most 16 KiB, and a quota.
#
# A longer key is rejected with 400, a larger value with 413 during the upload, and a write that would exceed the quota with 403.
# A rejected write stores nothing.
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: quota-store
spec:
  replicas: 3
  storage:
    size: 5Gi
  tenancy:
    # Defaults apply to fields that a Tenant omits. No Tenant can exceed the ceilings.
    defaults:
      quota:
        storage: 256Mi
        keys: 100000
      limits:
        maxKeyLength: 32
        maxValueSize: 16Ki
    ceilings:
      quota:
        storage: 1Gi
      limits:
        maxKeyLength: 32
        maxValueSize: 16Ki
---
apiVersion: kvfleet.dev/v1alpha1
kind: Tenant
metadata:
  name: objects
spec:
  clusterRef:
    name: quota-store
  quota:
    storage: 512Mi
    keys: 250000
  limits:
    maxKeyLength: 32
    maxValueSize: 16Ki
  ttl:
    max: 720h
