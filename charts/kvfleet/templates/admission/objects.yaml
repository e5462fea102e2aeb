{{- if .Values.admissionPolicies.enabled }}
{{- /*
RBAC grants the operator whole kinds in every watched namespace. These policies restrict it to its own objects, and those objects to what
members and backups need, so that a stolen token gives control of no other workload or object.
*/}}
{{- $kinds := dict "" (list "services" "configmaps" "serviceaccounts" "secrets") "policy" (list "poddisruptionbudgets") }}
{{- $kinds = merge $kinds (dict "apps" (list "statefulsets" "deployments") "batch" (list "jobs")) }}
{{- $kinds = merge $kinds (dict "networking.k8s.io" (list "networkpolicies") "monitoring.coreos.com" (list "podmonitors")) }}
{{ include "kvfleet.bound" (dict "root" . "name" "objects" "resources" $kinds) }}
  variables:
  - name: written
    expression: "request.operation == 'DELETE' ? '' : request.resource.resource"
  - name: ownerKinds
    expression: >-
      variables.written == 'deployments' ? ['KvBackup', 'KvRestore'] :
      variables.written in ['networkpolicies', 'jobs'] ? ['KvCluster', 'KvBackup', 'KvRestore'] : ['KvCluster']
  validations:
  # Either the label or the owner suffices, so that the operator can restore the other after a manual edit.
  - expression: >-
      request.operation == 'CREATE' || oldObject.metadata.?labels[?'app.kubernetes.io/managed-by'].orValue('') == 'kvfleet-operator'
      || oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.apiVersion.startsWith('kvfleet.dev/') && owner.?controller.orValue(false))
    message: the operator of kvfleet may change and delete no object but its own
  - expression: variables.written == '' || object.metadata.?labels[?'app.kubernetes.io/managed-by'].orValue('') == 'kvfleet-operator'
    message: "the operator of kvfleet may write no object without the label app.kubernetes.io/managed-by: kvfleet-operator"
  - expression: >-
      variables.written in ['', 'secrets']
      || object.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind in variables.ownerKinds && owner.apiVersion.startsWith('kvfleet.dev/'))
    message: the operator of kvfleet may write no object that is not owned by its KvCluster, KvBackup or KvRestore
  # Secrets of other types can receive a service account token or let nodes join.
  - expression: variables.written != 'secrets' || dyn(object).type == 'Opaque'
    message: the operator of kvfleet may write no Secret of another type than Opaque
  # Other components read ConfigMaps with well-known names, such as aws-auth.
  - expression: variables.written != 'configmaps' || object.metadata.name.matches('-[0-9a-f]{16}$')
    message: the operator of kvfleet may write no ConfigMap that is not named by its content
  - expression: >-
      !(variables.written in ['services', 'networkpolicies', 'poddisruptionbudgets', 'podmonitors']) || (
      variables.written == 'services' ? dyn(object).spec.?selector :
      variables.written == 'networkpolicies' ? dyn(object).spec.?podSelector.?matchLabels : dyn(object).spec.?selector.?matchLabels
      )[?'app.kubernetes.io/name'].orValue('') in (variables.written == 'networkpolicies' ? ['kvnode', 'kvbackup'] : ['kvnode'])
    message: the operator of kvfleet may write no object that selects other pods than its own
  # With externalIPs, a Service can intercept traffic to any address.
  - expression: >-
      variables.written != 'services' || (dyn(object).spec.type != 'ExternalName' && (!has(dyn(object).spec.externalIPs)
      || (request.operation == 'UPDATE' && dyn(object).spec.?externalIPs == dyn(oldObject).spec.?externalIPs)))
    message: the operator of kvfleet may give no Service an external name or address

{{- /* The operator writes a Tenant's finalizer, never its spec. */}}
{{ include "kvfleet.bound" (dict "root" . "name" "specs" "resources" (dict "kvfleet.dev" (list "tenants" "kvclusters"))) }}
  validations:
  - expression: request.operation == 'UPDATE' && object.spec == oldObject.spec
    message: the operator of kvfleet may make and delete no Tenant or KvCluster, nor change what one asks for
{{- end }}
