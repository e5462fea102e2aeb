# A minimal setup: a cluster of three members with one tenant.
#
#   kubectl apply -f examples/quickstart.yaml
#   kubectl wait --for=condition=Ready kvcluster/demo tenant/acme --timeout=60s
#
# The operator then writes the Secret acme-kv-credentials with the tenant's name, its URLs, the CA, its token, and redisUrl for Redis clients.
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  replicas: 3
  storage:
    size: 1Gi
  redis:
    enabled: true
---
apiVersion: kvfleet.dev/v1alpha1
kind: Tenant
metadata:
  name: acme
spec:
  clusterRef:
    name: demo
  quota:
    storage: 100Mi
    keys: 100000
