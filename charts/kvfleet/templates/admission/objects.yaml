# What the operator's account may do to objects is bounded by rights on whole kinds, in every namespace that it looks after. These policies
# bound it to its own objects: a thief of its token gains no other workload, and no other object.
{{- $manager := "'app.kubernetes.io/managed-by'" }}
{{- $ours := "kvfleet-operator" }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "kvfleet.name" . }}-objects
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [services, configmaps, serviceaccounts]
    - apiGroups: [apps]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [statefulsets]
    - apiGroups: [policy]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [poddisruptionbudgets]
    - apiGroups: [networking.k8s.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [networkpolicies]
  matchConditions:
  - name: the-operator
    expression: request.userInfo.username == {{ include "kvfleet.username" . | quote }}
  validations:
  - expression: >-
      request.operation == 'CREATE' || (has(oldObject.metadata.labels) && {{ $manager }} in oldObject.metadata.labels
      && oldObject.metadata.labels[{{ $manager }}] == '{{ $ours }}')
    message: the operator of kvfleet may change and delete no object but its own
  - expression: >-
      request.operation == 'DELETE' || (has(object.metadata.labels) && {{ $manager }} in object.metadata.labels
      && object.metadata.labels[{{ $manager }}] == '{{ $ours }}')
    message: {{ printf "the operator of kvfleet may write no object without the label app.kubernetes.io/managed-by: %s" $ours | quote }}
  - expression: >-
      request.operation == 'DELETE' || (has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(owner,
      owner.kind == 'KvCluster' && owner.apiVersion.startsWith('kvfleet.dev/')))
    message: the operator of kvfleet may write no object that does not go with a KvCluster
  - expression: >-
      request.operation == 'DELETE' || request.resource.resource != 'statefulsets' || (
      !(has(object.spec.template.spec.hostNetwork) && object.spec.template.spec.hostNetwork) &&
      !(has(object.spec.template.spec.hostPID) && object.spec.template.spec.hostPID) &&
      !(has(object.spec.template.spec.hostIPC) && object.spec.template.spec.hostIPC) &&
      !(has(object.spec.template.spec.volumes) && object.spec.template.spec.volumes.exists(volume, has(volume.hostPath))) &&
      !has(object.spec.template.spec.initContainers) &&
      has(object.spec.template.spec.automountServiceAccountToken) && !object.spec.template.spec.automountServiceAccountToken &&
      object.spec.template.spec.containers.all(container, has(container.securityContext)
      && has(container.securityContext.allowPrivilegeEscalation) && !container.securityContext.allowPrivilegeEscalation))
    message: the operator of kvfleet may start no pod with a part of its node, a privilege, or the token of an account
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "kvfleet.name" . }}-objects
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
  policyName: {{ include "kvfleet.name" . }}-objects
  validationActions: [Deny]
---
# Of a member's pod the operator moves the label of the primary, and deletes one that is to be made again. Nothing else of it changes.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "kvfleet.name" . }}-pods
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [pods]
  matchConditions:
  - name: the-operator
    expression: request.userInfo.username == {{ include "kvfleet.username" . | quote }}
  variables:
  - name: before
    expression: "request.operation != 'CREATE' && has(oldObject.metadata.labels) ? oldObject.metadata.labels : {}"
  - name: after
    expression: "request.operation == 'UPDATE' && has(object.metadata.labels) ? object.metadata.labels : {}"
  validations:
  - expression: >-
      request.operation != 'CREATE' && {{ $manager }} in variables.before && variables.before[{{ $manager }}] == '{{ $ours }}'
      && 'app.kubernetes.io/name' in variables.before && variables.before['app.kubernetes.io/name'] == 'kvnode'
    message: the operator of kvfleet may make no pod, and change and delete none but members
  - expression: >-
      request.operation != 'UPDATE' || (object.spec == oldObject.spec
      && variables.after.all(key, key == 'kvfleet.dev/role' || (key in variables.before && variables.before[key] == variables.after[key]))
      && variables.before.all(key, key == 'kvfleet.dev/role' || key in variables.after))
    message: the operator of kvfleet may change nothing of a pod but the label kvfleet.dev/role
  - expression: >-
      request.operation != 'UPDATE' || (
      (has(object.metadata.annotations) ? object.metadata.annotations : {}) == (has(oldObject.metadata.annotations) ? oldObject.metadata.annotations : {})
      && (has(object.metadata.ownerReferences) ? object.metadata.ownerReferences : []) == (has(oldObject.metadata.ownerReferences) ? oldObject.metadata.ownerReferences : [])
      && (has(object.metadata.finalizers) ? object.metadata.finalizers : []) == (has(oldObject.metadata.finalizers) ? oldObject.metadata.finalizers : []))
    message: the operator of kvfleet may change nothing of a pod but the label kvfleet.dev/role
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "kvfleet.name" . }}-pods
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
  policyName: {{ include "kvfleet.name" . }}-pods
  validationActions: [Deny]
---
# Of a Tenant the operator writes the finalizer, never what it asks for. claims.yaml has the rest about volume claims.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "kvfleet.name" . }}-specs
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [persistentvolumeclaims]
    - apiGroups: [kvfleet.dev]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [tenants, kvclusters]
  matchConditions:
  - name: the-operator
    expression: request.userInfo.username == {{ include "kvfleet.username" . | quote }}
  validations:
  - expression: request.resource.resource == 'persistentvolumeclaims' || (request.operation == 'UPDATE' && object.spec == oldObject.spec)
    message: the operator of kvfleet may make and delete no Tenant or KvCluster, nor change what one asks for
  - expression: >-
      request.resource.resource != 'persistentvolumeclaims' || (has(oldObject.metadata.labels)
      && 'kvfleet.dev/cluster-id' in oldObject.metadata.labels && has(object.metadata.labels)
      && object.metadata.labels == oldObject.metadata.labels)
    message: the operator of kvfleet may change no volume claim but a member's, and no label of one
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "kvfleet.name" . }}-specs
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
  policyName: {{ include "kvfleet.name" . }}-specs
  validationActions: [Deny]
---
# A StatefulSet with the operator's label belongs only where a KvCluster is. Selected by the label and not by the account: the API server
# looks for the parameter before it evaluates conditions, and would refuse everyone's. Creation alone, so that nothing keeps a namespace from
# going.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "kvfleet.name" . }}-statefulsets
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  paramKind:
    apiVersion: kvfleet.dev/v1alpha1
    kind: KvCluster
  matchConstraints:
    objectSelector:
      matchLabels:
        app.kubernetes.io/managed-by: {{ $ours }}
    resourceRules:
    - apiGroups: [apps]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [statefulsets]
  validations:
  - expression: params.metadata.namespace == object.metadata.namespace
    message: {{ printf "a StatefulSet with the label app.kubernetes.io/managed-by: %s belongs only in a namespace that holds a KvCluster" $ours | quote }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "kvfleet.name" . }}-statefulsets
  labels:
    {{- include "kvfleet.labels" . | nindent 4 }}
spec:
  policyName: {{ include "kvfleet.name" . }}-statefulsets
  paramRef:
    selector: {}
    parameterNotFoundAction: Deny
  validationActions: [Deny]
