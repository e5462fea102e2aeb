# `helm test` checks that the CRDs match the operator, that it can read their kinds in all watched namespaces, and that one replica is active.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "kvfleet.name" . }}-test
  namespace: {{ include "kvfleet.namespace" . | quote }}
  labels:
    {{- include "kvfleet.podLabels" (dict "root" . "application" "kvfleet-test") | nindent 4 }}
  annotations:
    {{- merge (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation") .Values.commonAnnotations | include "kvfleet.texts" | nindent 4 }}
spec:
  serviceAccountName: {{ include "kvfleet.account" . }}
  restartPolicy: Never
  {{- include "kvfleet.pod" . | nindent 2 }}
  {{- include "kvfleet.affinity" (dict "root" . "affinity" (pick .Values.affinity "nodeAffinity")) | nindent 2 }}
  containers:
  - name: check
    args: [check]
    {{- include "kvfleet.container" . | nindent 4 }}
