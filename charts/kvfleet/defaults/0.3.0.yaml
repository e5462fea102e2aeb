# Operator pods. One is active; another takes over within seconds when that one or its node is lost.
replicas: 2

# Replaces the chart's name in the names of objects.
nameOverride: ""
# Replaces the whole name of objects, which is otherwise made of the release's and the chart's.
fullnameOverride: ""
# The namespace of the operator, if it is not the release's.
namespaceOverride: ""
# Added to every object of the chart.
commonLabels: {}
commonAnnotations: {}

global:
  # The registry of both images. It takes precedence over theirs.
  imageRegistry: ""

# The operator's image. A registry replaces the one that the repository begins with. An empty tag is the chart's appVersion. A digest
# (sha256:…) decides what runs, whatever the tag says.
image:
  registry: ""
  repository: localhost/kvfleet-operator
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent

# Secrets of the operator's namespace with the credentials of a registry: [{name: …}].
imagePullSecrets: []

node:
  # The image and pull policy of the members of every KvCluster that names none. Clusters that run keep their image.
  image:
    registry: ""
    repository: localhost/kvfleet-node
    tag: ""
    digest: ""
    pullPolicy: IfNotPresent
  # Pull secrets of all members: [{name: …}]. They are not copied: they must exist in the namespace of each KvCluster.
  imagePullSecrets: []

# What both images are built for, such as [amd64]: their pods run on no other nodes. Empty means any.
architectures: []

crds:
  # Whether the chart installs and upgrades the CustomResourceDefinitions.
  install: true
  # Whether they stay when the chart is uninstalled. Their deletion deletes every KvCluster and Tenant.
  keep: true
  # Whether an operator pod refuses to start on definitions that are older than itself.
  check: true

# The namespaces that the operator looks after, which must exist. With a list it has a Role in each, and no cluster-wide right. Empty
# means all; then it binds its rights on Secrets itself, only in namespaces that hold a KvCluster or a Tenant.
watchNamespaces: []

# Whether this release makes what exists once in a Kubernetes cluster: the definitions, the policies of deletionProtection, the roles for
# users. Set it to false for each further release; all of them need watchNamespaces that do not overlap.
createGlobalResources: true

serviceAccount:
  # Whether the chart makes the operator's account.
  create: true
  # Empty means the name of the other objects.
  name: ""
  annotations: {}

rbac:
  # Whether the chart makes roles and bindings. Without them it runs no hook when it is uninstalled.
  create: true
  # Whether the roles view, edit and admin include KvClusters and Tenants: true, false, or auto, which is true without watchNamespaces.
  aggregateClusterRoles: auto

admissionPolicies:
  # Without them nothing bounds the operator's rights to its own objects, and deletionProtection protects nothing.
  enabled: true

leaderElection:
  # How long after the active operator's last sign of life another takes over, from 2s to 300s.
  leaseDuration: 12s

# How many objects of a kind are reconciled at once.
maxConcurrentReconciles: 64

# error, warn, info, debug or trace.
logLevel: info
# json, one object a line, or text for people.
logFormat: json

health:
  port: 8081
metrics:
  port: 8080
  # Whether there are series for each Tenant: its usage and limits.
  tenants: true

# These three need the Prometheus Operator. Choose one of the monitors; `labels` are those that your Prometheus selects by.
podMonitor:
  enabled: false
  labels: {}
  interval: 30s
serviceMonitor:
  enabled: false
  labels: {}
  interval: 30s
prometheusRule:
  enabled: false
  labels: {}

# A ConfigMap with a dashboard, for Grafana's sidecar. An empty namespace is the operator's.
dashboards:
  enabled: false
  namespace: ""
  labels:
    grafana_dashboard: "1"
  annotations: {}

# A NetworkPolicy around the operator: metrics in; the API server, DNS and the members' admin port out.
networkPolicy:
  enabled: false
  # Who may read metrics, as `from` in a NetworkPolicy. Empty means the operator's namespace.
  metricsFrom: []
  apiServerPorts: [443, 6443]

# Made when there is more than one replica.
podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

resources:
  requests:
    cpu: 10m
    memory: 32Mi
  limits:
    memory: 256Mi

# No ids are named: the image's user is 65532, and OpenShift may assign another.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# A process is restarted only after a minute without an answer.
livenessProbe:
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 3

# As in a Deployment and its pods.
deploymentAnnotations: {}
strategy: {}
revisionHistoryLimit: 3
podAnnotations: {}
podLabels: {}
nodeSelector:
  kubernetes.io/os: linux
tolerations: []
# Replicas prefer different nodes and zones, unless these two say otherwise.
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""
terminationGracePeriodSeconds: 30
# On the node's network the operator is no pod to NetworkPolicies: open port 9443 of the members to its nodes.
hostNetwork: false
dnsPolicy: ""
dnsConfig: {}

# Added to the operator's container and pod.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# More manifests, as objects or as text. They may use templates.
extraObjects: []

# The version that these defaults belong to. Do not set it: after `helm upgrade --reuse-values` it tells the chart which values are new.
defaultsVersion: 0.3.0
