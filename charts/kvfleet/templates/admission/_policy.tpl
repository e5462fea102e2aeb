{{/* A policy's binding, and the policy up to the first field of its spec. Takes root and name; with a paramKind also notFound. */}}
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

{{/* The same for a policy on every write of the operator's account. Takes root, name and resources: lists by API group. */}}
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

{{/* CEL: the labels that say whose a pod or a claim is are unchanged. The others may come from `inheritedMetadata`. */}}
{{- define "kvfleet.keepsIdentity" -}}
['app.kubernetes.io/name', 'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by', 'kvfleet.dev/shard', 'kvfleet.dev/cluster-id']
.all(key, object.metadata.?labels[?key] == oldObject.metadata.?labels[?key])
{{- end }}
