{{- if and .Values.admissionPolicies.enabled (not .Values.watchNamespaces) }}
{{- /*
The operator can create RoleBindings. These policies restrict it to two bindings of its own account to kvfleet-namespace, one in namespaces
with a KvCluster and one in namespaces with a Tenant.
*/}}
{{ include "kvfleet.policy" (dict "root" $ "name" "bindings") }}
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [rbac.authorization.k8s.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [rolebindings, clusterrolebindings, roles, clusterroles]
  matchConditions:
  - name: the-operator
    expression: request.userInfo.username == {{ include "kvfleet.username" . | quote }}
  variables:
  - name: binding
    expression: "request.operation == 'DELETE' ? oldObject : object"
  validations:
  - expression: "request.resource.resource == 'rolebindings' && variables.binding.metadata.name in ['kvfleet-clusters', 'kvfleet-tenants']"
    message: the operator of kvfleet may write no roles, and no bindings but the RoleBindings kvfleet-clusters and kvfleet-tenants
  - expression: >-
      request.resource.resource != 'rolebindings' ||
      (variables.binding.roleRef.kind == 'ClusterRole' && variables.binding.roleRef.name == 'kvfleet-namespace')
    message: the operator of kvfleet may bind no role but the ClusterRole kvfleet-namespace
  - expression: >-
      request.resource.resource != 'rolebindings' || (has(variables.binding.subjects) && size(variables.binding.subjects) == 1 &&
      variables.binding.subjects.all(subject, subject.kind == 'ServiceAccount'
      && subject.name == {{ include "kvfleet.account" . | squote }} && subject.namespace == {{ include "kvfleet.namespace" . | squote }}))
    message: the operator of kvfleet may bind no account but its own
  {{- include "kvfleet.createsNothingRestored" . | nindent 2 }}
{{- range $binding, $kind := dict "kvfleet-clusters" "KvCluster" "kvfleet-tenants" "Tenant" }}

{{- /*
Matches by name, not by account: the API server resolves the parameter before it evaluates conditions, and would reject everyone's bindings.
Deletion is not matched, so that a namespace can be deleted.
*/}}
{{ include "kvfleet.policy" (dict "root" $ "name" (print "bindings-" (lower $kind)) "notFound" "Deny") }}
  failurePolicy: Fail
  paramKind:
    apiVersion: kvfleet.dev/v1alpha1
    kind: {{ $kind }}
  matchConstraints:
    objectSelector:
      {{- include "kvfleet.notRestored" $ | nindent 6 }}
    resourceRules:
    - apiGroups: [rbac.authorization.k8s.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [rolebindings]
      resourceNames: [{{ $binding }}]
  validations:
  - expression: params.metadata.namespace == object.metadata.namespace
    message: the RoleBinding {{ $binding }} belongs only in a namespace that holds a {{ $kind }}
{{- end }}
{{- end }}
