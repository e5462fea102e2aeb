{{/* The name of the operator's objects: the release's, with the chart's where that is not in it already. */}}
{{- define "kvfleet.name" -}}
{{- $chart := .Values.nameOverride | default .Chart.Name -}}
{{- $name := contains $chart .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $chart) -}}
{{ .Values.fullnameOverride | default $name | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- define "kvfleet.namespace" -}}
{{ .Values.namespaceOverride | default .Release.Namespace }}
{{- end }}

{{- define "kvfleet.account" -}}
{{ .Values.serviceAccount.name | default (include "kvfleet.name" .) }}
{{- end }}

{{/* The operator's account as the API server names it, for the admission policies. */}}
{{- define "kvfleet.username" -}}
system:serviceaccount:{{ include "kvfleet.namespace" . }}:{{ include "kvfleet.account" . }}
{{- end }}

{{/* No value changes the name here: the members' NetworkPolicy admits the operator by it. */}}
{{- define "kvfleet.selector" -}}
app.kubernetes.io/name: kvfleet-operator
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "kvfleet.labels" -}}
{{ include "kvfleet.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* A scalar as text. Helm reads the numbers of a values file as floats, and would print 20261225 as 2.0261225e+07. */}}
{{- define "kvfleet.text" -}}
{{ if kindIs "float64" . }}{{ int64 . }}{{ else if not (kindIs "invalid" .) }}{{ . }}{{ end }}
{{- end }}

{{/* A map as YAML whose values are all strings, as Kubernetes requires of labels and annotations. */}}
{{- define "kvfleet.texts" -}}
{{- $texts := dict -}}
{{- range $key, $value := . -}}
{{- $_ := set $texts $key (include "kvfleet.text" $value) -}}
{{- end -}}
{{ toYaml $texts }}
{{- end }}

{{/* The labels and annotations of an object. Takes root, and optionally labels and annotations of its own. */}}
{{- define "kvfleet.metadata" -}}
labels:
  {{- merge (include "kvfleet.labels" .root | fromYaml) (.labels | default dict) .root.Values.commonLabels | include "kvfleet.texts" | nindent 2 }}
{{- with merge (dict) (.annotations | default dict) .root.Values.commonAnnotations }}
annotations:
  {{- include "kvfleet.texts" . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The same with the name and the namespace of the operator. Takes a suffix for the name too. */}}
{{- define "kvfleet.named" -}}
name: {{ include "kvfleet.name" .root }}{{ .suffix | default "" }}
namespace: {{ include "kvfleet.namespace" .root | quote }}
{{ include "kvfleet.metadata" . }}
{{- end }}

{{- define "kvfleet.definitionMetadata" -}}
{{ include "kvfleet.metadata" (dict "root" . "annotations" (.Values.crds.keep | ternary (dict "helm.sh/resource-policy" "keep") dict)) }}
{{- end }}

{{/* Takes root and image. As in container engines, a first part with a dot or a port, or `localhost`, is a registry. */}}
{{- define "kvfleet.image" -}}
{{- $repository := .image.repository -}}
{{- with .root.Values.global.imageRegistry | default .image.registry -}}
{{- $repository = printf "%s/%s" . (regexReplaceAll "^(localhost|[^/]*[.:][^/]*)/" $repository "") -}}
{{- end -}}
{{ $repository }}:{{ include "kvfleet.text" .image.tag | default .root.Chart.AppVersion }}{{ with .image.digest }}@{{ . }}{{ end }}
{{- end }}
