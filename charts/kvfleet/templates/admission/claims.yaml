# The operator marks, expands and deletes the volume claims of members, and no others: a copy with the same labels has another name.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "kvfleet.name" . }}-claims
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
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
  # The API server lets nothing else of a claim's spec change.
  - expression: >-
      request.operation != 'UPDATE' || (object.spec.?volumeName == oldObject.spec.?volumeName
      && object.spec.?storageClassName == oldObject.spec.?storageClassName
      && object.spec.?volumeAttributesClassName == oldObject.spec.?volumeAttributesClassName)
    message: the operator of kvfleet may change nothing that a volume claim asks for but its size
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "kvfleet.name" . }}-claims
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
  policyName: {{ include "kvfleet.name" . }}-claims
  validationActions: [Deny]
---
# `spec.deletionProtection` covers the members' claims. The operator is exempt: it deletes one only while a majority has the data without it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "kvfleet.name" . }}-claim-deletion
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
  # Retained claims must remain deletable after the CRD is gone.
  failurePolicy: Ignore
  paramKind:
    apiVersion: kvfleet.dev/v1alpha1
    kind: KvCluster
  matchConstraints:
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
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "kvfleet.name" . }}-claim-deletion
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
  policyName: {{ include "kvfleet.name" . }}-claim-deletion
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
