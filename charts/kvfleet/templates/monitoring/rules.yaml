{{- $automatic := include "kvfleet.isAutomatic" (dict "root" . "kind" "PrometheusRule" "enabled" .Values.prometheusRule.enabled) }}
{{- /* Without a monitor, the alert for an inactive operator would always fire. */}}
{{- if or (eq (toString .Values.prometheusRule.enabled) "true") (and $automatic (include "kvfleet.monitor" .)) }}
{{- $rules := .Files.Get "monitoring/alerts.yaml" }}
{{- with .Values.prometheusRule.runbookUrl }}
{{- $rules = regexReplaceAllLiteral "runbook_url: [^#]*" $rules (print "runbook_url: " (splitList "#" . | first | trim)) }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "kvfleet.named" (dict "root" . "labels" .Values.prometheusRule.labels) | nindent 2 }}
spec:
  {{- $rules | replace "name=\"kvfleet\"" (printf "name=%q" (include "kvfleet.name" .)) | nindent 2 }}
{{- end }}
