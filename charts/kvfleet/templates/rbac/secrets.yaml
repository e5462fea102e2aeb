{{- /* Rights on Secrets, which the operator has nowhere by itself: a RoleBinding gives them in one namespace at a time. */}}
{{- define "kvfleet.secretRules" -}}
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch, create, patch, delete]
{{- end }}

{{- /* The operator makes these bindings itself, as far as the policies in admission/bindings.yaml let it. */}}
{{- define "kvfleet.bindingRules" -}}
- apiGroups: [rbac.authorization.k8s.io]
  resources: [rolebindings]
  verbs: [create]
- apiGroups: [rbac.authorization.k8s.io]
  resources: [rolebindings]
  resourceNames: [kvfleet-clusters]
  verbs: [get, patch]
# Listed by this name alone: an operator that was away looks for those that it should have given back.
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
