{{- if and .Values.admissionPolicies.enabled .Values.createGlobalResources }}
{{- /*
Enforces `spec.deletionProtection` of a KvCluster. The second policy protects its namespace, whose deletion would remove the KvCluster and
its claims.
*/}}
{{ include "kvfleet.policy" (dict "root" $ "name" "deletion") }}
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [kvfleet.dev]
      apiVersions: ["*"]
      operations: [DELETE]
      resources: [kvclusters]
  validations:
  - expression: "!has(oldObject.spec.deletionProtection) || !oldObject.spec.deletionProtection"
    messageExpression: >-
      'KvCluster ' + oldObject.metadata.name + ' is protected: set spec.deletionProtection to false before you delete it'

{{ include "kvfleet.policy" (dict "root" $ "name" "namespace-deletion" "notFound" "Allow") }}
  # A failure of this policy must not block the deletion of unrelated namespaces.
  failurePolicy: Ignore
  paramKind:
    apiVersion: kvfleet.dev/v1alpha1
    kind: KvCluster
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [DELETE]
      resources: [namespaces]
  validations:
  - expression: "!has(params.spec.deletionProtection) || !params.spec.deletionProtection"
    messageExpression: >-
      'namespace ' + request.name + ' holds the KvCluster ' + params.metadata.name
      + ', which is protected: set its spec.deletionProtection to false before you delete the namespace'
{{- end }}
