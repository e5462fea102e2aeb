{{- define "kvfleet.hookRules" -}}
- apiGroups: [kvfleet.dev]
  resources: [tenants]
  verbs: [get, list, patch]
{{- end }}

{{- if .Values.rbac.create }}
{{- $name := printf "%s-lift-finalizers" (include "kvfleet.name" .) }}
{{- $hook := dict "helm.sh/hook" "post-delete" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $before := merge (dict "helm.sh/hook-weight" "-10") $hook }}
# Without the operator, a Tenant with `deletionPolicy: Delete` could never be deleted. This hook removes those finalizers after an
# uninstall, using an account that can do nothing else. The data stays on the volumes.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "kvfleet.named" (dict "root" . "suffix" "-lift-finalizers" "annotations" $before) | nindent 2 }}
{{- range .Values.watchNamespaces | default (list "") }}
{{ include "kvfleet.grant" (dict "root" $ "name" $name "account" $name "namespace" . "annotations" $before "rules" (include "kvfleet.hookRules" $)) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "kvfleet.named" (dict "root" . "suffix" "-lift-finalizers" "annotations" $hook) | nindent 2 }}
spec:
  backoffLimit: 5
  activeDeadlineSeconds: 120
  template:
    metadata:
      labels:
        {{- include "kvfleet.podLabels" (dict "root" . "application" "kvfleet-lift-finalizers") | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      {{- /* Volumes and variables may refer to extraObjects, which are already deleted. Literal values are kept: they may configure a proxy. */}}
      {{- $values := omit .Values "extraVolumes" "extraVolumeMounts" "extraEnv" }}
      {{- range .Values.extraEnv }}
      {{- if not .valueFrom }}
      {{- $_ := set $values "extraEnv" (append ($values.extraEnv | default list) .) }}
      {{- end }}
      {{- end }}
      {{- $root := dict "Values" $values "Chart" .Chart "Release" .Release }}
      {{- include "kvfleet.pod" $root | nindent 6 }}
      {{- include "kvfleet.affinity" (dict "root" . "affinity" (pick .Values.affinity "nodeAffinity")) | nindent 6 }}
      containers:
      - name: lift-finalizers
        args: [lift-finalizers]
        {{- include "kvfleet.container" $root | nindent 8 }}
{{- end }}
