# Restores an earlier state of the tenant `orders` of the cluster's namespace from the KvBackup of backup.yaml into a new tenant, and
# leaves the original as it is. Adjust the time. For a team's tenant, use its `status.tenantName`, such as `shop--orders`.
#
#   kubectl apply -f examples/restore.yaml
#   kubectl wait --for=condition=Ready kvrestore/orders-before --timeout=1h
#
# docs/operations/undo-a-delete.md restores a tenant in place.
apiVersion: kvfleet.dev/v1alpha1
kind: Tenant
metadata:
  name: orders-before
spec:
  clusterRef:
    name: prod
  quota:
    storage: 1Gi
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: orders-before
spec:
  clusterRef:
    name: prod
  from:
    backupRef: prod
  time: "2026-12-01T09:30:00Z"
  tenants:
  - name: orders
    into: orders-before
