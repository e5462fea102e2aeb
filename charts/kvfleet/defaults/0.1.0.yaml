# How many operators run. One works; another only shortens the pause when its node is lost.
replicas: 1

# The operator's image. An empty tag is the chart's appVersion.
image:
  repository: localhost/kvfleet-operator
  tag: ""
  pullPolicy: IfNotPresent

# Secrets of the release's namespace with the credentials of a registry: [{name: …}].
imagePullSecrets: []

node:
  # The image of the members of every KvCluster that names none. An empty tag is the chart's appVersion. Members' pods take their pull
  # policy from the KvCluster; this one is for those that leave it out.
  image:
    repository: localhost/kvfleet-node
    tag: ""
    pullPolicy: IfNotPresent

crds:
  # Whether the chart installs and upgrades the CustomResourceDefinitions. They stay when the chart is uninstalled, because their
  # deletion would delete every KvCluster and Tenant.
  install: true

# The namespaces that the operator looks after. Empty means all; then it binds its rights on Secrets itself, only in namespaces that
# hold a KvCluster or a Tenant. With a list, the chart makes these bindings, in these namespaces, which must exist.
watchNamespaces: []

# error, warn, info, debug or trace.
logLevel: info
# json, one object a line, or text for people.
logFormat: json

resources:
  requests:
    cpu: 10m
    memory: 24Mi
  limits:
    memory: 128Mi

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
