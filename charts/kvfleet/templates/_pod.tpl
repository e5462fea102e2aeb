{{/* Shared parts of the operator, hook and test pods. */}}

{{/* Takes root, the application label and the name of the container. A hook also passes its own labels and annotations as `hook`. */}}
{{- define "kvfleet.podMetadata" -}}
{{- $values := .root.Values -}}
{{- $hook := .hook | default dict -}}
{{- $labels := dict -}}
{{- $own := dict "app.kubernetes.io/name" .application "app.kubernetes.io/instance" .root.Release.Name -}}
{{- range list $own $hook.podLabels $values.podLabels $values.commonLabels -}}
{{- $labels = merge $labels (include "kvfleet.texts" . | fromYaml) -}}
{{- end -}}
{{- $annotations := dict "kubectl.kubernetes.io/default-container" .container -}}
{{- range list $hook.podAnnotations $values.podAnnotations $values.commonAnnotations -}}
{{- $annotations = merge $annotations (include "kvfleet.texts" . | fromYaml) -}}
{{- end -}}
{{- /* The API server rejects an AppArmor annotation for a container that the pod does not have. */}}
{{- $apparmor := "container.apparmor.security.beta.kubernetes.io/" -}}
{{- if ne .container "operator" -}}
{{- with get $annotations (print $apparmor "operator") -}}
{{- $_ := set $annotations (print $apparmor $.container) . -}}
{{- end -}}
{{- $annotations = omit $annotations (print $apparmor "operator") (print $apparmor "check-definitions") "prometheus.io/scrape" -}}
{{- end -}}
{{ dict "labels" $labels "annotations" $annotations | toYaml }}
{{- end }}

{{/* The spec of a pod that runs one command. Takes root, account and command. */}}
{{- define "kvfleet.hookPod" -}}
serviceAccountName: {{ .account }}
restartPolicy: Never
terminationGracePeriodSeconds: 5
{{ include "kvfleet.pod" .root }}
{{ include "kvfleet.affinity" (dict "root" .root "affinity" (pick .root.Values.affinity "nodeAffinity")) }}
containers:
- name: {{ .command }}
  args: [{{ .command }}]
  {{- include "kvfleet.container" .root | nindent 2 }}
{{- end }}

{{- define "kvfleet.pod" -}}
# A Service named kvfleet-metrics would otherwise inject variables with the operator's KVFLEET_ prefix.
enableServiceLinks: false
automountServiceAccountToken: true
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.priorityClassName | default (include "kvfleet.priorityClass" .) }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- range $field := list "imagePullSecrets" "runtimeClassName" "schedulerName" "tolerations" "hostNetwork" "dnsPolicy" "dnsConfig" }}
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
KVFLEET_NODE_PRIORITY_CLASS: {{ include "kvfleet.priorityClass" . | quote }}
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
