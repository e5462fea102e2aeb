{{- if .Values.admissionPolicies.enabled }}
{{- /*
The operator may annotate, expand, modify and delete only the members' volume claims. A copy with the same labels has another name.
*/}}
{{ include "kvfleet.policy" (dict "root" $ "name" "claims") }}
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [persistentvolumeclaims]
  matchConditions:
  - name: the-operator
    expression: request.userInfo.username == {{ include "kvfleet.username" . | quote }}
  validations:
  - expression: >-
      request.operation != 'CREATE' && has(oldObject.metadata.labels) && 'kvfleet.dev/cluster-id' in oldObject.metadata.labels
      && oldObject.metadata.name.matches('^data-.+-s[0-9]+-[0-9]+$')
    message: the operator of kvfleet may make no volume claim, and change and delete none but a member's
  # The rest of a claim's spec is immutable.
  - expression: >-
      request.operation != 'UPDATE' || (object.spec.?volumeName == oldObject.spec.?volumeName
      && object.spec.?storageClassName == oldObject.spec.?storageClassName)
    message: the operator of kvfleet may change nothing that a volume claim asks for but its size and its VolumeAttributesClass
  - expression: >-
      request.operation != 'UPDATE' ||
      {{- include "kvfleet.keepsIdentity" . | nindent 6 }}
    message: the operator of kvfleet may not change the labels that say whose a volume claim is

{{- /*
`spec.deletionProtection` covers the members' claims. The operator is exempt: it deletes one only while a majority has the data without it.
*/}}
{{ include "kvfleet.policy" (dict "root" $ "name" "claim-deletion" "notFound" "Allow") }}
  # Retained claims must remain deletable after the CRD is gone.
  failurePolicy: Ignore
  paramKind:
    apiVersion: kvfleet.dev/v1alpha1
    kind: KvCluster
  matchConstraints:
    {{- with .Values.watchNamespaces }}
    # In other namespaces, the operator of another release is exempt.
    namespaceSelector:
      matchExpressions:
      - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson . }}}
    {{- end }}
    objectSelector:
      matchExpressions:
      - {key: kvfleet.dev/cluster-id, operator: Exists}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [DELETE]
      resources: [persistentvolumeclaims]
  matchConditions:
  - name: not-the-operator
    expression: request.userInfo.username != {{ include "kvfleet.username" . | quote }}
  validations:
  - expression: >-
      !has(params.spec.deletionProtection) || !params.spec.deletionProtection
      || !oldObject.metadata.name.matches('^data-' + params.metadata.name + '-s[0-9]+-[0-9]+$')
    messageExpression: >-
      'the volume claim ' + oldObject.metadata.name + ' holds data of the KvCluster ' + params.metadata.name
      + ', which is protected: set its spec.deletionProtection to false before you delete the claim'
{{- end }}
