{{- if .Values.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "kvfleet.named" (dict "root" . "labels" .Values.prometheusRule.labels) | nindent 2 }}
spec:
  {{- .Files.Get "monitoring/alerts.yaml" | replace "name=\"kvfleet\"" (printf "name=%q" (include "kvfleet.name" .)) | nindent 2 }}
{{- end }}
