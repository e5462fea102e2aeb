{{/* Shared parts of the operator, hook and test pods. */}}

{{/* Takes root and the pod's application label, which values cannot override. */}}
{{- define "kvfleet.podLabels" -}}
{{- $own := dict "app.kubernetes.io/name" .application "app.kubernetes.io/instance" .root.Release.Name -}}
{{ merge $own .root.Values.podLabels .root.Values.commonLabels | include "kvfleet.texts" }}
{{- end }}

{{- define "kvfleet.pod" -}}
# A Service named kvfleet-metrics would otherwise inject variables with the operator's KVFLEET_ prefix.
enableServiceLinks: false
automountServiceAccountToken: true
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $field := list "imagePullSecrets" "priorityClassName" "tolerations" "hostNetwork" "dnsPolicy" "dnsConfig" }}
{{- with get $.Values $field }}
{{ dict $field . | toYaml }}
{{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- include "kvfleet.texts" . | nindent 2 }}
{{- end }}
{{- with .Values.extraVolumes }}
volumes:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* Takes root and affinity. The architectures go into every term, because a node needs to match only one. */}}
{{- define "kvfleet.affinity" -}}
{{- $affinity := deepCopy .affinity -}}
{{- with .root.Values.architectures -}}
{{- $rule := dict "key" "kubernetes.io/arch" "operator" "In" "values" . -}}
{{- $required := "requiredDuringSchedulingIgnoredDuringExecution" -}}
{{- $terms := dig "nodeAffinity" $required "nodeSelectorTerms" (list dict) $affinity -}}
{{- range $terms -}}
{{- $_ := set . "matchExpressions" (append (.matchExpressions | default list) $rule) -}}
{{- end -}}
{{- $affinity = merge $affinity (dict "nodeAffinity" (dict $required (dict "nodeSelectorTerms" $terms))) -}}
{{- end -}}
affinity: {{ toJson $affinity }}
{{- end }}

{{- define "kvfleet.container" -}}
image: {{ include "kvfleet.image" (dict "root" . "image" .Values.image) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
resources:
  {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  {{- toYaml .Values.containerSecurityContext | nindent 2 }}
{{- with .Values.extraVolumeMounts }}
volumeMounts:
  {{- toYaml . | nindent 2 }}
{{- end }}
env:
{{- range $name, $field := dict "POD_NAME" "metadata.name" "KVFLEET_NAMESPACE" "metadata.namespace" "KVFLEET_SERVICE_ACCOUNT" "spec.serviceAccountName" }}
- name: {{ $name }}
  valueFrom:
    fieldRef:
      fieldPath: {{ $field }}
{{- end }}
{{- $settings := include "kvfleet.settings" . | fromYaml }}
{{- /* Server-side apply rejects duplicate names. */}}
{{- range .Values.extraEnv }}
{{- $_ := unset $settings .name }}
{{- end }}
{{- range $name, $value := $settings }}
{{- if $value }}
- name: {{ $name }}
  value: {{ $value | quote }}
{{- end }}
{{- end }}
{{- range .Values.extraEnv }}
{{- $variable := deepCopy . }}
{{- if hasKey . "value" }}
{{- $_ := set $variable "value" (include "kvfleet.text" .value) }}
{{- end }}
{{ list $variable | toYaml }}
{{- end }}
{{- end }}

{{/* The operator's environment variables. Empty ones are omitted. */}}
{{- define "kvfleet.settings" -}}
KVFLEET_LEASE_NAME: {{ include "kvfleet.name" . | quote }}
KVFLEET_LEASE_DURATION: {{ .Values.leaderElection.leaseDuration | quote }}
KVFLEET_NODE_IMAGE: {{ include "kvfleet.image" (dict "root" . "image" .Values.node.image) | quote }}
KVFLEET_NODE_IMAGE_PULL_POLICY: {{ .Values.node.image.pullPolicy }}
KVFLEET_NODE_IMAGE_PULL_SECRETS: "{{ range $index, $secret := .Values.node.imagePullSecrets }}{{ if $index }},{{ end }}{{ $secret.name }}{{ end }}"
KVFLEET_NODE_IMAGE_ARCHITECTURES: {{ join "," .Values.architectures | quote }}
KVFLEET_BACKUP_IMAGE: {{ include "kvfleet.image" (dict "root" . "image" .Values.backup.image) | quote }}
KVFLEET_WATCH_NAMESPACES: {{ join "," .Values.watchNamespaces | quote }}
KVFLEET_HEALTH_LISTEN: "[::]:{{ .Values.health.port }}"
KVFLEET_METRICS_LISTEN: "[::]:{{ .Values.metrics.port }}"
KVFLEET_TENANT_METRICS: {{ .Values.metrics.tenants | quote }}
KVFLEET_MAX_CONCURRENT_RECONCILES: {{ .Values.maxConcurrentReconciles | quote }}
KVFLEET_OIDC_ALLOWED_HOSTS: {{ join "," .Values.oidc.allowedHosts | quote }}
KVFLEET_LOG_LEVEL: {{ .Values.logLevel }}
KVFLEET_LOG_FORMAT: {{ .Values.logFormat }}
{{- end }}
