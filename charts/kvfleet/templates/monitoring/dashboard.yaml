{{- if .Values.dashboards.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kvfleet.name" . }}-dashboard
  namespace: {{ .Values.dashboards.namespace | default (include "kvfleet.namespace" .) | quote }}
  {{- include "kvfleet.metadata" (dict "root" . "labels" .Values.dashboards.labels "annotations" .Values.dashboards.annotations) | nindent 2 }}
data:
  kvfleet.json: |
    {{- .Files.Get "monitoring/dashboard.json" | nindent 4 }}
{{- end }}
