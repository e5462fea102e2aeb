{{- define "kvfleet.hookRules" -}}
- apiGroups: [kvfleet.dev]
  resources: [tenants]
  verbs: [get, list, patch]
{{- end }}

{{- if .Values.rbac.create }}
{{- $name := printf "%s-lift-finalizers" (include "kvfleet.name" .) }}
{{- /* The name of an Indexed Job may have no dot. */}}
{{- $job := replace "." "-" $name }}
{{- $hook := dict "helm.sh/hook" "post-delete" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $before := merge (dict "helm.sh/hook-weight" "-10") $hook }}
# Without the operator, a Tenant with `deletionPolicy: Delete` could never be deleted. This hook removes those finalizers after an
# uninstall, using an account of its own. The data stays on the volumes.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "kvfleet.named" (dict "root" . "suffix" "-lift-finalizers" "annotations" $before) | nindent 2 }}
{{- range .Values.watchNamespaces | default (list "") }}
{{ include "kvfleet.grant" (dict "root" $ "name" $name "account" $name "namespace" . "annotations" $before "rules" (include "kvfleet.hookRules" $)) }}
{{- end }}
{{- $ownJob := list (dict "apiGroups" (list "batch") "resources" (list "jobs") "resourceNames" (list $job) "verbs" (list "patch")) }}
{{ include "kvfleet.grant" (dict "root" . "name" (print $name "-job") "account" $name "namespace" (include "kvfleet.namespace" .) "annotations" $before "rules" (toYaml $ownJob)) }}
{{- if .Values.networkPolicy.enabled }}
---
# The operator's policy is already deleted when the hook runs.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "kvfleet.named" (dict "root" . "suffix" "-lift-finalizers" "annotations" $before) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: kvfleet-lift-finalizers
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
  policyTypes: [Ingress, Egress]
  egress:
  {{- include "kvfleet.apiEgress" . | nindent 2 }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $job }}
  namespace: {{ include "kvfleet.namespace" . | quote }}
  {{- include "kvfleet.metadata" (dict "root" . "annotations" $hook) | nindent 2 }}
spec:
  backoffLimit: 5
  # Includes the wait for a node and for the image.
  activeDeadlineSeconds: 600
  # The command sets both numbers to 0 after its work, which completes the Job even if a sidecar still runs. Only an Indexed Job allows that.
  completionMode: Indexed
  completions: 1
  parallelism: 1
  template:
    metadata:
      {{- include "kvfleet.podMetadata" (dict "root" . "application" "kvfleet-lift-finalizers" "container" "lift-finalizers" "hook" .Values.hooks) | nindent 6 }}
    spec:
      {{- /* Volumes and variables may refer to extraObjects, which are already deleted. Literal values are kept: they may configure a proxy. */}}
      {{- $values := omit .Values "extraVolumes" "extraVolumeMounts" "extraEnv" }}
      {{- $_ := set $values "extraEnv" (list (dict "name" "KVFLEET_HOOK_JOB" "value" $job)) }}
      {{- range .Values.extraEnv }}
      {{- if not .valueFrom }}
      {{- $_ := set $values "extraEnv" (append $values.extraEnv .) }}
      {{- end }}
      {{- end }}
      {{- $root := dict "Values" $values "Chart" .Chart "Release" .Release }}
      {{- include "kvfleet.hookPod" (dict "root" $root "account" $name "command" "lift-finalizers") | nindent 6 }}
{{- end }}
