{{- $wanted := toString .Values.rbac.aggregateClusterRoles }}
{{- if and .Values.rbac.create .Values.createGlobalResources (or (eq $wanted "true") (and (eq $wanted "auto") (not .Values.watchNamespaces))) }}
# Aggregated into the built-in roles: edit includes view, and admin includes edit.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "kvfleet.name" . }}-view
  {{- include "kvfleet.metadata" (dict "root" . "labels" (dict "rbac.authorization.k8s.io/aggregate-to-view" "true")) | nindent 2 }}
rules:
- apiGroups: [kvfleet.dev]
  resources: [kvclusters, kvclusters/status, kvclusters/scale, tenants, tenants/status]
  verbs: [get, list, watch]
- apiGroups: [kvfleet.dev]
  resources: [kvbackups, kvbackups/status, kvrestores, kvrestores/status]
  verbs: [get, list, watch]
---
# Excludes status, because the operator relies on what it records there. A KvBackup can read and a KvRestore can replace all data of
# a cluster, so both work only in the namespace of their KvCluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "kvfleet.name" . }}-edit
  {{- include "kvfleet.metadata" (dict "root" . "labels" (dict "rbac.authorization.k8s.io/aggregate-to-edit" "true")) | nindent 2 }}
rules:
- apiGroups: [kvfleet.dev]
  resources: [kvclusters, kvclusters/scale, kvbackups, kvrestores, tenants]
  verbs: [create, update, patch, delete, deletecollection]
{{- end }}
