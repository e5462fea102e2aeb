{{/* Renders a binding and its policy, up to `spec:`. Takes root and name, and notFound if the policy has a paramKind. */}}
{{- define "kvfleet.policy" -}}
{{- $name := printf "%s-%s" (include "kvfleet.name" .root) .name -}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  {{- include "kvfleet.metadata" . | nindent 2 }}
spec:
  policyName: {{ $name }}
  {{- with .notFound }}
  paramRef:
    selector: {}
    parameterNotFoundAction: {{ . }}
  {{- end }}
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  {{- include "kvfleet.metadata" . | nindent 2 }}
spec:
{{- end }}

{{/* Like kvfleet.policy, matching every write by the operator's account. Takes root, name and resources (lists by API group). */}}
{{- define "kvfleet.bound" -}}
{{ include "kvfleet.policy" . }}
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    {{- range $group, $resources := .resources }}
    - apiGroups: [{{ $group | quote }}]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: {{ toJson $resources }}
    {{- end }}
  matchConditions:
  - name: the-operator
    expression: request.userInfo.username == {{ include "kvfleet.username" .root | quote }}
{{- end }}

{{/* CEL: the identity labels of a pod or claim are unchanged. Other labels may come from `inheritedMetadata`. */}}
{{- define "kvfleet.keepsIdentity" -}}
['app.kubernetes.io/name', 'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by', 'kvfleet.dev/shard', 'kvfleet.dev/cluster-id']
.all(key, object.metadata.?labels[?key] == oldObject.metadata.?labels[?key])
{{- end }}

{{/*
The API server resolves a policy's parameter before it evaluates conditions. A policy that needs a KvCluster or a Tenant therefore cannot be
limited to the operator's account, and would reject a restore that has not reached them yet. Such policies skip objects with one of these
labels. The operator adds the first after it creates an object, so backups have it. Velero adds the second. The operator may not create an
object with either.
*/}}
{{- define "kvfleet.restoreLabels" -}}
["kvfleet.dev/admitted", "velero.io/restore-name"]
{{- end }}

{{- define "kvfleet.notRestored" -}}
matchExpressions:
{{- range include "kvfleet.restoreLabels" . | fromJsonArray }}
- {key: {{ . }}, operator: DoesNotExist}
{{- end }}
{{- end }}

{{- define "kvfleet.createsNothingRestored" -}}
- expression: >-
    request.operation != 'CREATE' || {{ include "kvfleet.restoreLabels" . }}.all(key, !object.metadata.?labels[?key].hasValue())
  message: the operator of kvfleet may create no RoleBinding or workload with the label kvfleet.dev/admitted or velero.io/restore-name
{{- end }}
