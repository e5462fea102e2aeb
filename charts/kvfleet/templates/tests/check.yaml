# `helm test` checks that the CRDs match the operator, that it can read their kinds in all watched namespaces, and that one replica is active.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "kvfleet.name" . }}-test
  namespace: {{ include "kvfleet.namespace" . | quote }}
  {{- $hook := dict "podAnnotations" (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation") }}
  {{- $hook = merge $hook (.Values.hooks | default dict) }}
  {{- include "kvfleet.podMetadata" (dict "root" . "application" "kvfleet-test" "container" "check" "hook" $hook) | nindent 2 }}
spec:
  # Ends a pod that a sidecar keeps running, before Helm's default timeout. The wait for a node does not count.
  activeDeadlineSeconds: 240
  {{- include "kvfleet.hookPod" (dict "root" . "account" (include "kvfleet.account" .) "command" "check") | nindent 2 }}
