{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "kvfleet.account" . }}
  namespace: {{ include "kvfleet.namespace" . | quote }}
  {{- include "kvfleet.metadata" (dict "root" . "annotations" .Values.serviceAccount.annotations) | nindent 2 }}
{{- end }}
