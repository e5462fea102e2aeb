{{- if .Values.admissionPolicies.enabled }}
{{- /*
The operator may label, annotate and delete member pods, and add their KvCluster as an owner. It may delete ownerless kvbackup pods, and
those of a backup agent that have ended.
*/}}
{{ include "kvfleet.bound" (dict "root" . "name" "pods" "resources" (dict "" (list "pods"))) }}
  validations:
  - expression: >-
      request.operation != 'CREATE' && oldObject.metadata.?labels[?'app.kubernetes.io/managed-by'].orValue('') == 'kvfleet-operator'
      && (oldObject.metadata.?labels[?'app.kubernetes.io/name'].orValue('') == 'kvnode'
      || (request.operation == 'DELETE' && oldObject.metadata.?labels[?'app.kubernetes.io/name'].orValue('') == 'kvbackup'
      && (!oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
      || (oldObject.metadata.?labels[?'app.kubernetes.io/component'].orValue('') == 'backup'
      && oldObject.?status.?phase.orValue('') in ['Failed', 'Succeeded']))))
    message: >-
      the operator of kvfleet may make no pod, and change and delete none but members. It may also delete ownerless kvbackup pods, and the
      ended pods of a backup agent
  - expression: >-
      request.operation != 'UPDATE' || (object.spec == oldObject.spec
      && object.metadata.?finalizers == oldObject.metadata.?finalizers
      && object.metadata.?annotations[?'kvfleet.dev/spec-hash'] == oldObject.metadata.?annotations[?'kvfleet.dev/spec-hash'] &&
      {{- include "kvfleet.keepsIdentity" . | nindent 6 }})
    message: the operator of kvfleet may change nothing of a pod but labels, annotations and owners, and nothing that says what it is
  - expression: >-
      request.operation != 'UPDATE'
      || (oldObject.metadata.?ownerReferences.orValue([]).all(owner, owner in object.metadata.?ownerReferences.orValue([]))
      && object.metadata.?ownerReferences.orValue([]).all(owner, owner in oldObject.metadata.?ownerReferences.orValue([])
      || (owner.kind == 'KvCluster' && owner.apiVersion == 'kvfleet.dev/v1alpha1'
      && !owner.?blockOwnerDeletion.orValue(false) && !owner.?controller.orValue(false)
      && owner.name == oldObject.metadata.?labels[?'app.kubernetes.io/instance'].orValue(''))))
    message: the operator of kvfleet may take no owner from a pod, and give it none but its KvCluster

{{- /* For an eviction, the policy sees only the pod's name. */}}
{{ include "kvfleet.bound" (dict "root" . "name" "evictions" "resources" (dict "" (list "pods/eviction"))) }}
  validations:
  - expression: request.name.matches('-s[0-9]+-[0-9]$')
    message: the operator of kvfleet may evict no pod but members

{{- /* Restricts the pod templates of the operator's workloads: StatefulSets for members, Deployments and Jobs for kvbackup. */}}
{{- $mutated := "The operator does not write this. If a mutating webhook or policy adds it, let that mutate Pods instead of their workloads" }}
{{- $workloads := dict "apps" (list "statefulsets" "deployments") "batch" (list "jobs") }}
{{ include "kvfleet.bound" (dict "root" . "name" "templates" "resources" $workloads) }}
  - name: written
    expression: request.operation != 'DELETE'
  variables:
  - name: pod
    expression: object.spec.template.spec
  - name: containers
    expression: variables.pod.containers + variables.pod.?initContainers.orValue([])
  - name: members
    expression: request.resource.resource == 'statefulsets'
  validations:
  - expression: request.resource.resource == 'jobs' || !has(variables.pod.initContainers)
    message: the operator of kvfleet may write no StatefulSet or Deployment with an init container. {{ $mutated }}
  - expression: >-
      !variables.pod.?hostNetwork.orValue(false) && !variables.pod.?hostPID.orValue(false) && !variables.pod.?hostIPC.orValue(false)
      && variables.containers.all(container, container.?ports.orValue([]).all(port, !has(port.hostPort)))
    message: the operator of kvfleet may start no pod with a host namespace or a host port. {{ $mutated }}
  - expression: "!variables.pod.?automountServiceAccountToken.orValue(true)"
    message: the operator of kvfleet may start no pod with the token of an account. {{ $mutated }}
  # A projected volume could contain a token.
  - expression: >-
      variables.pod.?volumes.orValue([]).all(volume, has(volume.configMap) || has(volume.secret) || has(volume.emptyDir)
      || (!variables.members && has(volume.persistentVolumeClaim)))
      && dyn(object).spec.?volumeClaimTemplates.orValue([]).all(claim, claim.metadata.name == 'data' && object.metadata.name.matches('-s[0-9]+$')
      && !has(claim.spec.volumeName) && !has(claim.spec.dataSource) && !has(claim.spec.dataSourceRef))
    message: the operator of kvfleet may start no pod with a projected, CSI, hostPath or other foreign volume. {{ $mutated }}
  - expression: >-
      variables.pod.?securityContext.?runAsNonRoot.orValue(false)
      && variables.containers.all(container, !container.?securityContext.?allowPrivilegeEscalation.orValue(true)
      && container.?securityContext.?runAsNonRoot.orValue(true) && size(container.?securityContext.?capabilities.?add.orValue([])) == 0)
    message: the operator of kvfleet may start no container that can run as root or gain a privilege. {{ $mutated }}
  # With another selector, a workload could adopt foreign pods or ReplicaSets, and delete them.
  - expression: >-
      variables.members || (object.spec.template.metadata.?labels[?'app.kubernetes.io/name'].orValue('') == 'kvbackup'
      && (request.resource.resource == 'jobs' ? !dyn(object).spec.?manualSelector.orValue(false)
      : object.spec.selector.?matchLabels[?'app.kubernetes.io/name'].orValue('') == 'kvbackup'))
    message: the operator of kvfleet may write no Deployment or Job for other pods than those of kvbackup
  {{- include "kvfleet.createsNothingRestored" . | nindent 2 }}

{{- /*
A workload with the operator's label requires a KvCluster in its namespace. Matches by label, not by account: the API server resolves the
parameter before it evaluates conditions, and would reject everyone's workloads. Only creation is matched, so that a namespace can be deleted.
*/}}
{{ include "kvfleet.policy" (dict "root" $ "name" "statefulsets" "notFound" "Deny") }}
  failurePolicy: Fail
  paramKind:
    apiVersion: kvfleet.dev/v1alpha1
    kind: KvCluster
  matchConstraints:
    objectSelector:
      matchLabels:
        app.kubernetes.io/managed-by: kvfleet-operator
      {{- include "kvfleet.notRestored" . | nindent 6 }}
    resourceRules:
    {{- range $group, $resources := $workloads }}
    - apiGroups: [{{ $group }}]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: {{ toJson $resources }}
    {{- end }}
  validations:
  - expression: params.metadata.namespace == object.metadata.namespace
    message: "a workload with the label app.kubernetes.io/managed-by: kvfleet-operator belongs only in a namespace that holds a KvCluster"
{{- end }}
