{{- range .Values.relays }}
{{- $name := printf "%s-relay" .cluster }}
{{- $selector := dict "app.kubernetes.io/name" "kvfleet-relay" "app.kubernetes.io/instance" $.Release.Name "kvfleet.dev/cluster" .cluster }}
{{- $pod := include "kvfleet.podMetadata" (dict "root" $ "application" "kvfleet-relay" "container" "relay" "hook" (dict "podLabels" $selector)) }}
---
# A StatefulSet gives its pod a fixed name, to which the Role is limited.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .namespace | quote }}
  {{- include "kvfleet.metadata" (dict "root" $) | nindent 2 }}
spec:
  replicas: 1
  serviceName: {{ $name }}
  # Lets an upgrade replace a pod that is not ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      {{- $pod | nindent 6 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        {{- toYaml $.Values.podSecurityContext | nindent 8 }}
      {{- range $field := list "imagePullSecrets" "tolerations" }}
      {{- with get $.Values $field }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- include "kvfleet.affinity" (dict "root" $ "affinity" dict) | nindent 6 }}
      containers:
      - name: relay
        image: {{ include "kvfleet.image" (dict "root" $ "image" $.Values.image) | quote }}
        imagePullPolicy: {{ $.Values.image.pullPolicy }}
        args: [relay, "--to={{ .cluster }}.{{ .namespace }}.svc:8080"]
        terminationMessagePolicy: FallbackToLogsOnError
        resources:
          requests: {cpu: 10m, memory: 32Mi}
          limits: {memory: 128Mi}
        securityContext:
          {{- toYaml $.Values.containerSecurityContext | nindent 10 }}
---
# Opens the data port of the cluster, where every request needs a token. It opens no member's pod, and shows no object.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .namespace | quote }}
  {{- include "kvfleet.metadata" (dict "root" $) | nindent 2 }}
rules:
- apiGroups: [""]
  resources: [pods/portforward]
  resourceNames: [{{ $name }}-0]
  verbs: [get, create]
{{- end }}
