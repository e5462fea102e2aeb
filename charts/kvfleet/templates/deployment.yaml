{{- define "kvfleet.apart" -}}
preferredDuringSchedulingIgnoredDuringExecution:
- weight: 100
  podAffinityTerm:
    topologyKey: kubernetes.io/hostname
    labelSelector:
      matchLabels:
        {{- include "kvfleet.selector" . | nindent 8 }}
{{- end }}

{{- $affinity := merge (deepCopy .Values.affinity) (dict "podAntiAffinity" (include "kvfleet.apart" . | fromYaml)) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "kvfleet.named" (dict "root" . "annotations" .Values.deploymentAnnotations) | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  revisionHistoryLimit: {{ .Values.revisionHistoryLimit }}
  {{- with .Values.strategy }}
  strategy:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "kvfleet.selector" . | nindent 6 }}
  template:
    metadata:
      {{- include "kvfleet.podMetadata" (dict "root" . "application" "kvfleet-operator" "container" "operator") | nindent 6 }}
    spec:
      serviceAccountName: {{ include "kvfleet.account" . }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- include "kvfleet.pod" . | nindent 6 }}
      {{- include "kvfleet.affinity" (dict "root" . "affinity" $affinity) | nindent 6 }}
      topologySpreadConstraints:
      {{- with .Values.topologySpreadConstraints }}
      {{- toYaml . | nindent 6 }}
      {{- else }}
      {{- /* Anti-affinity spreads over nodes, because the scheduler ignores all constraints on a node that lacks the key of one. */}}
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            {{- include "kvfleet.selector" . | nindent 12 }}
      {{- end }}
      {{- if .Values.crds.check }}
      # With older CRDs, the API server would prune status fields that this operator writes. The old pods keep running meanwhile.
      initContainers:
      - name: check-definitions
        args: [check-definitions]
        {{- include "kvfleet.container" . | nindent 8 }}
      {{- end }}
      containers:
      - name: operator
        {{- with .Values.extraArgs }}
        args: {{ toJson . }}
        {{- end }}
        {{- include "kvfleet.container" . | nindent 8 }}
        ports:
        - name: health
          containerPort: {{ .Values.health.port }}
        - name: metrics
          containerPort: {{ .Values.metrics.port }}
        livenessProbe:
          httpGet:
            path: /livez
            port: health
          {{- toYaml .Values.livenessProbe | nindent 10 }}
        readinessProbe:
          httpGet:
            path: /readyz
            port: health
          {{- toYaml .Values.readinessProbe | nindent 10 }}
