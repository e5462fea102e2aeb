{{- /*
Permissions on namespaced objects other than Secrets, limited to the verbs that the code uses. The policies in admission/ restrict each write
to the operator's own objects.
*/}}
{{- define "kvfleet.rules" -}}
- apiGroups: [kvfleet.dev]
  resources: [kvclusters, kvbackups, kvrestores]
  verbs: [get, list, watch]
# Patch adds the finalizer to a Tenant with `deletionPolicy: Delete`.
- apiGroups: [kvfleet.dev]
  resources: [tenants]
  verbs: [get, list, watch, patch]
- apiGroups: [kvfleet.dev]
  resources: [kvclusters/status, tenants/status, kvbackups/status, kvrestores/status]
  verbs: [patch]
# Required to set blockOwnerDeletion in owner references.
- apiGroups: [kvfleet.dev]
  resources: [kvclusters/finalizers, tenants/finalizers, kvbackups/finalizers, kvrestores/finalizers]
  verbs: [update]
- apiGroups: [""]
  resources: [services]
  verbs: [get, list, watch, create, patch]
# Unused ConfigMaps are deleted, and so is the members' ServiceAccount when the spec names another.
- apiGroups: [""]
  resources: [configmaps, serviceaccounts]
  verbs: [get, list, watch, create, patch, delete]
# When volumes change, the StatefulSet is recreated without deleting its pods, because its claim template is immutable.
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
# The agent of a KvBackup, and the Jobs of restores, drills and moves.
- apiGroups: [apps]
  resources: [deployments]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, list, watch, create, patch, delete]
# A budget is deleted with its shard.
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
# These two are deleted when the spec disables them.
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors]
  verbs: [get, list, create, patch, delete]
# Patch sets the primary label, the restart marker and a second owner. Delete recreates a pod that never ran from a corrected spec.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, patch, delete]
# Rolling restarts use eviction, which respects the PodDisruptionBudget.
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
# Patch marks a formed or removed shard, sets the owner for `whenDeleted: Delete`, and expands or modifies claims.
# Delete removes claims that are lost, scaled down or of a previous StorageClass.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, patch, delete]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
# Default resources are fitted to the LimitRanges. A member is not evicted if either kind would reject its new pod.
- apiGroups: [""]
  resources: [limitranges, resourcequotas]
  verbs: [list]
# Warning events explain why a pod is not created, scheduled or started.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
{{- end }}

{{- /* Cluster-scoped reads. With watchNamespaces, the operator works without these permissions. */}}
{{- define "kvfleet.clusterRules" -}}
# To detect cordoned nodes, and local volumes of deleted nodes.
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list, watch]
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get]
# To check that a class exists before any volume is changed.
- apiGroups: [storage.k8s.io]
  resources: [storageclasses, volumeattributesclasses]
  verbs: [get]
# To check that a class exists before a member is evicted.
- apiGroups: [scheduling.k8s.io]
  resources: [priorityclasses]
  verbs: [get]
# Namespace labels, for `tenancy.allowedNamespaces.selector`.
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
