# Every value that adds to the chart's objects.
replicas: 3
fullnameOverride: everything
commonLabels: {team: storage}
commonAnnotations: {owner: storage}
global: {imageRegistry: "example.org:5000"}
image: {tag: "1.0", digest: "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}
imagePullSecrets: [{name: own}]
node:
  image: {repository: team/kvnode, tag: "2.0", pullPolicy: Never}
  imagePullSecrets: [{name: one}, {name: two}]
backup:
  image: {repository: team/kvbackup, tag: "3.0"}
architectures: [amd64, arm64]
serviceAccount: {name: own-account, annotations: {role: none}}
leaderElection: {leaseDuration: 20s}
oidc: {allowedHosts: [id.example.org, "dex.auth.svc:5556"]}
maxConcurrentReconciles: 7
health: {port: 9081}
metrics: {port: 9080, tenants: false}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true}
dashboards: {enabled: true}
networkPolicy: {enabled: true, metricsFrom: [{namespaceSelector: {}}]}
podDisruptionBudget: {maxUnavailable: 50%}
podSecurityContext: {runAsUser: 1000680000}
deploymentAnnotations: {note: deployment}
strategy: {type: Recreate}
podAnnotations: {note: pod}
podLabels: {app.kubernetes.io/name: not-obeyed, tier: control}
tolerations: [{operator: Exists}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: Exists}]}]
topologySpreadConstraints: [{maxSkew: 1, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]
priorityClassName: system-cluster-critical
hostNetwork: true
dnsPolicy: ClusterFirstWithHostNet
dnsConfig: {searches: [example.org]}
extraArgs: [--log-format=text]
extraEnv: [{name: KVFLEET_LOG_LEVEL, value: debug}]
extraVolumes: [{name: scratch, emptyDir: {}}]
extraVolumeMounts: [{name: scratch, mountPath: /scratch}]
extraObjects:
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: extra, namespace: "{{ .Values.namespaceOverride }}", labels: {team: storage}, annotations: {owner: storage}}
