{{- $wanted := toString .Values.rbac.aggregateClusterRoles }}
{{- if and .Values.rbac.create .Values.createGlobalResources (or (eq $wanted "true") (and (eq $wanted "auto") (not .Values.watchNamespaces))) }}
# Kubernetes' own roles take these rules in: view is part of edit, and edit of admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "kvfleet.name" . }}-view
  {{- include "kvfleet.metadata" (dict "root" . "labels" (dict "rbac.authorization.k8s.io/aggregate-to-view" "true")) | nindent 2 }}
rules:
- apiGroups: [kvfleet.dev]
  resources: [kvclusters, kvclusters/status, kvclusters/scale, tenants, tenants/status]
  verbs: [get, list, watch]
---
# Not status: the operator decides by what it has recorded there.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "kvfleet.name" . }}-edit
  {{- include "kvfleet.metadata" (dict "root" . "labels" (dict "rbac.authorization.k8s.io/aggregate-to-edit" "true")) | nindent 2 }}
rules:
- apiGroups: [kvfleet.dev]
  resources: [kvclusters, kvclusters/scale, tenants]
  verbs: [create, update, patch, delete, deletecollection]
{{- end }}
