# Number of operator pods. One is active, and a passive one takes over within seconds if it fails.
replicas: 2

# Overrides the chart name in object names.
nameOverride: ""
# Overrides the full name of objects, which defaults to the release name plus the chart name.
fullnameOverride: ""
# The operator's namespace. Defaults to the release namespace.
namespaceOverride: ""
# Added to every object of the chart.
commonLabels: {}
commonAnnotations: {}

global:
  # The registry of all images. Overrides the `registry` of each.
  imageRegistry: ""

# The operator's image. `registry` replaces the registry in `repository`. `tag` defaults to the chart's appVersion. `digest` (sha256:…)
# takes precedence over the tag.
image:
  registry: ""
  repository: localhost/kvfleet-operator
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent

# Pull secrets in the operator's namespace: [{name: …}].
imagePullSecrets: []

node:
  # The default image and pull policy of members. Running clusters keep their image.
  image:
    registry: ""
    repository: localhost/kvfleet-node
    tag: ""
    digest: ""
    pullPolicy: IfNotPresent
  # Pull secrets of all members: [{name: …}]. They are not copied: they must exist in the namespace of each KvCluster.
  imagePullSecrets: []

backup:
  # The image of backup agents, restores and drills. Their pods use node.image.pullPolicy and node.imagePullSecrets.
  image:
    registry: ""
    repository: localhost/kvfleet-backup
    tag: ""
    digest: ""

# The architectures of the images, such as [amd64]. Pods run only on matching nodes. Empty means any.
architectures: []

crds:
  # Whether the chart installs and upgrades the CustomResourceDefinitions.
  install: true
  # Whether the CRDs are kept on uninstall. Deleting them deletes every KvCluster, Tenant, KvBackup and KvRestore.
  keep: true
  # Whether an operator pod refuses to start with CRDs that are older than itself.
  check: true

# The namespaces to watch, which must exist. With a list, the operator has a Role in each and no cluster-wide permissions. Empty means all:
# it then grants itself access to Secrets only in namespaces with a KvCluster or a Tenant.
watchNamespaces: []

# Whether this release creates the cluster-wide singletons: the CRDs, the deletionProtection policies and the user roles. Set it to false
# for each additional release. All releases then need watchNamespaces that do not overlap.
createGlobalResources: true

serviceAccount:
  # Whether the chart creates the operator's ServiceAccount.
  create: true
  # Defaults to the name of the other objects.
  name: ""
  annotations: {}

rbac:
  # Whether the chart creates roles and bindings. If false, the uninstall hook does not run.
  create: true
  # Whether the roles view, edit and admin include kvfleet's kinds: true, false, or auto, which is true without watchNamespaces.
  aggregateClusterRoles: auto

# The default PriorityClass of the operator, and of the members of new clusters.
priorityClass:
  # Whether the chart creates it: true, false, or auto, which is true without watchNamespaces. It preempts no pod. It is kept on uninstall,
  # because Kubernetes rejects a pod whose class is missing.
  create: auto
  # Defaults to the name of the other objects. If the chart creates no class, this names an existing one, or none.
  name: ""
  # Kubernetes does not allow changing the value of an existing class.
  value: 1000000

admissionPolicies:
  # If false, the operator is not restricted to its own objects, and deletionProtection has no effect.
  enabled: true

leaderElection:
  # Time after the last Lease renewal until a passive pod takes over, from 2s to 300s.
  leaseDuration: 12s

oidc:
  # The hosts from which the operator may fetch the keys of a KvCluster's `auth.issuers`, as host (port 443) or host:port. List the host of
  # each issuer's URL and of its jwks_uri.
  allowedHosts: []

# Maximum concurrent reconciles per kind.
maxConcurrentReconciles: 64

# error, warn, info, debug or trace.
logLevel: info
# json (one object per line) or text.
logFormat: json

health:
  port: 8081
metrics:
  port: 8080
  # Whether to export usage and limit metrics for each Tenant.
  tenants: true

# These three require the Prometheus Operator. Enable only one of the monitors. Set `labels` to match your Prometheus selectors.
# auto is true if the kind exists and watchNamespaces is empty. The PodMonitor also yields to the ServiceMonitor, and the rules need one of them.
podMonitor:
  enabled: auto
  labels: {}
  interval: 30s
serviceMonitor:
  enabled: false
  labels: {}
  interval: 30s
prometheusRule:
  enabled: auto
  labels: {}
  # The URL of your copy of docs/operations/alerts.md, to which each alert links. A published chart defaults to the page of its release.
  runbookUrl: ""

# A dashboard ConfigMap for Grafana's sidecar. `namespace` defaults to the operator's.
dashboards:
  enabled: false
  namespace: ""
  labels:
    grafana_dashboard: "1"
  annotations: {}

# A NetworkPolicy for the operator. It allows ingress to the metrics port, and egress to the API server, DNS, the members' admin port,
# the status port of backup pods and the ports of oidc.allowedHosts.
networkPolicy:
  enabled: false
  # Peers that may scrape metrics, as `from` in a NetworkPolicy. Empty means the operator's namespace.
  metricsFrom: []
  apiServerPorts: [443, 6443]

# Created only with more than one replica.
podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: 384Mi

# Sets no IDs: the image's user is 65532, and OpenShift may assign another.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Restarts the process only after a minute without a response.
livenessProbe:
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 3

# Standard Deployment and pod fields.
deploymentAnnotations: {}
strategy: {}
revisionHistoryLimit: 3
podAnnotations: {}
podLabels: {}
nodeSelector:
  kubernetes.io/os: linux
tolerations: []
# By default, replicas prefer different nodes and zones. These two values override that.
affinity: {}
topologySpreadConstraints: []
# Defaults to the class in `priorityClass`.
priorityClassName: ""
runtimeClassName: ""
schedulerName: ""
terminationGracePeriodSeconds: 30
# With hostNetwork, pod selectors do not match the operator: open port 9443 of the members to its nodes.
hostNetwork: false
dnsPolicy: ""
dnsConfig: {}

# The pods of `helm test` and of the uninstall hook have the operator's pod settings, and these. The defaults turn off common sidecar
# injectors, because `helm test` passes only if every container exits. Remove an entry with null.
hooks:
  podLabels:
    sidecar.istio.io/inject: "false"
  podAnnotations:
    linkerd.io/inject: disabled
    vault.hashicorp.com/agent-inject: "false"

# Added to the operator's container and pod.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# KvClusters without an external address whose teams use `kubectl kv`, such as [{namespace: storage, cluster: prod}]. Each gets a pod that
# relays to its data port, and the Role `<cluster>-relay`, which allows only a port-forward to that pod. The namespace must exist.
relays: []

# Additional manifests, as objects or strings. They may use templates.
extraObjects: []

# The version of these defaults. Do not set it: with `helm upgrade --reuse-values`, the chart uses it to identify new values.
defaultsVersion: 0.8.0
