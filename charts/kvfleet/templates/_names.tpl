{{/* The name of the operator's objects: the release name, plus the chart name unless it already contains that. */}}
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

{{/* Empty unless the release creates its PriorityClass. */}}
{{- define "kvfleet.createsPriorityClass" -}}
{{- $wanted := toString .Values.priorityClass.create -}}
{{ if or (eq $wanted "true") (and (eq $wanted "auto") (not .Values.watchNamespaces)) }}true{{ end }}
{{- end }}

{{/* The name of the default PriorityClass. Empty if there is none. */}}
{{- define "kvfleet.priorityClass" -}}
{{ .Values.priorityClass.name | default (empty (include "kvfleet.createsPriorityClass" .) | ternary "" (include "kvfleet.name" .)) }}
{{- end }}

{{/* The API server's username of the operator's ServiceAccount, for the admission policies. */}}
{{- define "kvfleet.username" -}}
system:serviceaccount:{{ include "kvfleet.namespace" . }}:{{ include "kvfleet.account" . }}
{{- end }}

{{/* The name label is fixed, because the members' NetworkPolicy selects the operator by it. */}}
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

{{/* Formats a scalar. Helm reads the numbers of a values file as floats, and would print 20261225 as 2.0261225e+07. */}}
{{- define "kvfleet.text" -}}
{{ if kindIs "float64" . }}{{ int64 . }}{{ else if not (kindIs "invalid" .) }}{{ . }}{{ end }}
{{- end }}

{{/* Formats a map as YAML with string values, as Kubernetes requires for labels and annotations. */}}
{{- define "kvfleet.texts" -}}
{{- $texts := dict -}}
{{- range $key, $value := . -}}
{{- $_ := set $texts $key (include "kvfleet.text" $value) -}}
{{- end -}}
{{ toYaml $texts }}
{{- end }}

{{/* The labels and annotations of an object. Takes root, and optionally additional labels and annotations. */}}
{{- define "kvfleet.metadata" -}}
labels:
  {{- merge (include "kvfleet.labels" .root | fromYaml) (.labels | default dict) .root.Values.commonLabels | include "kvfleet.texts" | nindent 2 }}
{{- with merge (dict) (.annotations | default dict) .root.Values.commonAnnotations }}
annotations:
  {{- include "kvfleet.texts" . | nindent 2 }}
{{- end }}
{{- end }}

{{/* Like kvfleet.metadata, plus the operator's name and namespace. Also takes a suffix for the name. */}}
{{- define "kvfleet.named" -}}
name: {{ include "kvfleet.name" .root }}{{ .suffix | default "" }}
namespace: {{ include "kvfleet.namespace" .root | quote }}
{{ include "kvfleet.metadata" . }}
{{- end }}

{{- define "kvfleet.definitionMetadata" -}}
{{ include "kvfleet.metadata" (dict "root" . "annotations" (.Values.crds.keep | ternary (dict "helm.sh/resource-policy" "keep") dict)) }}
{{- end }}

{{/* An image reference. Takes root and image. As in container engines, a first component with a dot or a port, or `localhost`, is a registry. */}}
{{- define "kvfleet.image" -}}
{{- $repository := .image.repository -}}
{{- with .root.Values.global.imageRegistry | default .image.registry -}}
{{- $repository = printf "%s/%s" . (regexReplaceAll "^(localhost|[^/]*[.:][^/]*)/" $repository "") -}}
{{- end -}}
{{ $repository }}:{{ include "kvfleet.text" .image.tag | default .root.Chart.AppVersion }}{{ with .image.digest }}@{{ . }}{{ end }}
{{- end }}
