{{- /*
Permissions on namespaced objects other than Secrets, limited to the verbs that the code uses. The policies in admission/ restrict each write
to the operator's own objects.
*/}}
{{- define "kvfleet.rules" -}}
- apiGroups: [kvfleet.dev]
  resources: [kvclusters]
  verbs: [get, list, watch]
# A Tenant whose data is to go with it gets a finalizer, which is metadata of the object itself.
- apiGroups: [kvfleet.dev]
  resources: [tenants]
  verbs: [get, list, watch, patch]
- apiGroups: [kvfleet.dev]
  resources: [kvclusters/status, tenants/status]
  verbs: [patch]
# For owner references that block deletion, which the API server grants to those who may update finalizers.
- apiGroups: [kvfleet.dev]
  resources: [kvclusters/finalizers, tenants/finalizers]
  verbs: [update]
- apiGroups: [""]
  resources: [services]
  verbs: [get, list, watch, create, patch]
# Files of earlier specs are deleted when no pod uses them, and so is the members' account when the spec names another.
- apiGroups: [""]
  resources: [configmaps, serviceaccounts]
  verbs: [get, list, watch, create, patch, delete]
# One is deleted without its pods and made again when volumes grow: its claim template cannot be changed.
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch]
# These two are deleted when the spec switches them off.
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors]
  verbs: [get, list, create, patch, delete]
# The primary's label, the mark of an edited template, a second owner; and a pod that never ran is deleted, so that it is made again from a spec that was put right.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, patch, delete]
# A rolling restart, which respects the PodDisruptionBudget.
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
# The mark of a formed shard, and the owner reference of `whenDeleted: Delete`; growth; claims that are lost or scaled away.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, patch, delete]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
# Why a pod is not made, scheduled or started: the warnings about its StatefulSet, itself and its claim.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
{{- end }}

{{- /* Cluster-scoped reads. With watchNamespaces, the operator works without these permissions. */}}
{{- define "kvfleet.clusterRules" -}}
# Whether a primary's node is cordoned, and whether a volume is local to a node that is gone.
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list, watch]
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get]
# Their labels, for `tenancy.allowedNamespaces.selector`.
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get, list, watch]
{{- end }}

{{- if .Values.rbac.create }}
{{- $name := include "kvfleet.name" . }}
{{- range .Values.watchNamespaces }}
{{- /* Has a suffix, because earlier charts use the plain name for a binding to a ClusterRole, and roleRef is immutable. */}}
{{- $rules := printf "%s\n%s" (include "kvfleet.rules" $) (include "kvfleet.secretRules" $) }}
{{ include "kvfleet.grant" (dict "root" $ "name" (print $name "-operator") "namespace" . "rules" $rules) }}
{{- else }}
{{- $rules := printf "%s\n%s" (include "kvfleet.rules" .) (include "kvfleet.clusterRules" .) }}
{{ include "kvfleet.grant" (dict "root" . "name" $name "rules" $rules) }}
{{- end }}
{{- end }}
