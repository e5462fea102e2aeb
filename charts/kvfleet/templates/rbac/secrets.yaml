{{- /* Permissions on Secrets. They are never cluster-wide: a RoleBinding grants them per namespace. */}}
{{- define "kvfleet.secretRules" -}}
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch, create, patch, delete]
{{- end }}

{{- /* The operator creates these bindings itself, within the policies in admission/bindings.yaml. */}}
{{- define "kvfleet.bindingRules" -}}
- apiGroups: [rbac.authorization.k8s.io]
  resources: [rolebindings]
  verbs: [create]
- apiGroups: [rbac.authorization.k8s.io]
  resources: [rolebindings]
  resourceNames: [kvfleet-clusters]
  verbs: [get, patch]
# List, by this name only, finds the bindings that became obsolete while the operator was down.
- apiGroups: [rbac.authorization.k8s.io]
  resources: [rolebindings]
  resourceNames: [kvfleet-tenants]
  verbs: [get, list, patch, delete]
- apiGroups: [rbac.authorization.k8s.io]
  resources: [clusterroles]
  resourceNames: [kvfleet-namespace]
  verbs: [bind]
{{- end }}

{{- if and .Values.rbac.create (not .Values.watchNamespaces) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kvfleet-namespace
  {{- include "kvfleet.metadata" (dict "root" .) | nindent 2 }}
rules:
{{ include "kvfleet.secretRules" . }}
{{ include "kvfleet.grant" (dict "root" . "name" (print (include "kvfleet.name" .) "-bindings") "rules" (include "kvfleet.bindingRules" .)) }}
{{- end }}
