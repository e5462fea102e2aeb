{{- /* The Lease for leader election. */}}
{{- define "kvfleet.leaseRules" -}}
# resourceNames cannot restrict create.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ include "kvfleet.name" . }}]
  verbs: [get, update]
{{- end }}

{{- if .Values.rbac.create }}
{{- $name := print (include "kvfleet.name" .) "-lease" }}
{{ include "kvfleet.grant" (dict "root" . "name" $name "namespace" (include "kvfleet.namespace" .) "rules" (include "kvfleet.leaseRules" .)) }}
{{- end }}
