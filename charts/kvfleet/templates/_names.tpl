{{/* The name of the operator's objects: the release's, with the chart's where that is not in it already. */}}
{{- define "kvfleet.name" -}}
{{- if contains .Chart.Name .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name .Chart.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end }}

{{- define "kvfleet.namespace" -}}
{{ .Release.Namespace }}
{{- end }}

{{- define "kvfleet.account" -}}
{{ include "kvfleet.name" . }}
{{- end }}

{{- define "kvfleet.metadata" -}}
labels:
  {{- include "kvfleet.labels" .root | nindent 2 }}
{{- end }}

{{- define "kvfleet.selector" -}}
app.kubernetes.io/name: kvfleet-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "kvfleet.labels" -}}
{{ include "kvfleet.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end }}

{{- define "kvfleet.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "kvfleet.nodeImage" -}}
{{ .Values.node.image.repository }}:{{ .Values.node.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* The operator's account as the API server names it, for the admission policies. */}}
{{- define "kvfleet.username" -}}
system:serviceaccount:{{ .Release.Namespace }}:{{ include "kvfleet.name" . }}
{{- end }}

{{/* What Pod Security "restricted" asks of a pod, and of a container. */}}
{{- define "kvfleet.podSecurity" -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
seccompProfile:
  type: RuntimeDefault
{{- end }}

{{- define "kvfleet.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end }}
