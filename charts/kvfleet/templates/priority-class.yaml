{{- if include "kvfleet.createsPriorityClass" . }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ include "kvfleet.priorityClass" . | quote }}
  {{- /* The members outlive the release, and Kubernetes rejects a pod whose class is missing. */}}
  {{- include "kvfleet.metadata" (dict "root" . "annotations" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
description: The operator and the members of kvfleet. Applications cannot preempt them, and they preempt no pod.
value: {{ int64 .Values.priorityClass.value }}
preemptionPolicy: Never
{{- end }}
