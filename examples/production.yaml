# A production cluster for many teams. docs/guides/shared-service.md explains how to choose the values.
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: prod
spec:
  storage:
    size: 200Gi
    storageClassName: fast
  resources:
    requests: {cpu: "1"}
    limits: {memory: 2Gi}
  tenancy:
    # Two namespaces can each have a Tenant of the same name. This field cannot change later.
    naming: Namespaced
    allowedNamespaces:
      from: Selector
      selector:
        matchLabels: {kv: allowed}
    ceilings:
      quota: {storage: 1Gi}
      rateLimit: {requestsPerSecond: 2000, burst: 4000}
  monitoring: {podMonitor: true}
  # The labels by which your Prometheus selects the PodMonitor, and the namespace from which it scrapes.
  inheritedMetadata:
    labels: {release: prometheus}
  networkPolicy:
    metricsFrom:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
  # Keep these three. They are not defaults, because a trial has one node, plain clients and a short life.
  spread: Required
  tls: {mode: Required}
  deletionProtection: true
