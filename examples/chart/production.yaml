# Values of the chart for production. See docs/guides/shared-service.md.
# The labels by which your Prometheus selects monitors and rules.
podMonitor:
  labels: {release: prometheus}
prometheusRule:
  labels: {release: prometheus}
# The operator reads keys and tokens, so restrict its traffic.
networkPolicy:
  enabled: true
  metricsFrom:
  - namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: monitoring}
