{{/* Takes root, a kind of the Prometheus Operator, and `enabled`. With watchNamespaces, the installer may lack the permission for it. */}}
{{- define "kvfleet.isAutomatic" -}}
{{- $exists := .root.Capabilities.APIVersions.Has (print "monitoring.coreos.com/v1/" .kind) -}}
{{ if and (eq (toString .enabled) "auto") $exists (not .root.Values.watchNamespaces) }}true{{ end }}
{{- end }}

{{/* The kind of the operator's monitor. Empty if there is none. */}}
{{- define "kvfleet.monitor" -}}
{{- if eq (toString .Values.podMonitor.enabled) "true" -}}
PodMonitor
{{- else if eq (toString .Values.serviceMonitor.enabled) "true" -}}
ServiceMonitor
{{- else if include "kvfleet.isAutomatic" (dict "root" . "kind" "PodMonitor" "enabled" .Values.podMonitor.enabled) -}}
PodMonitor
{{- else if include "kvfleet.isAutomatic" (dict "root" . "kind" "ServiceMonitor" "enabled" .Values.serviceMonitor.enabled) -}}
ServiceMonitor
{{- end -}}
{{- end }}

{{- define "kvfleet.endpoint" -}}
- port: metrics
  {{- /* Prometheus does not accept fractional durations. */}}
  interval: {{ contains "." .interval | ternary (printf "%sms" (include "kvfleet.milliseconds" .interval)) .interval }}
  # The label `namespace` of a series is that of its KvCluster or Tenant, not the operator's.
  honorLabels: true
{{- end }}

{{- if eq (include "kvfleet.monitor" .) "PodMonitor" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "kvfleet.named" (dict "root" . "labels" .Values.podMonitor.labels) | nindent 2 }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "kvfleet.selector" . | nindent 6 }}
  podMetricsEndpoints:
  {{- include "kvfleet.endpoint" .Values.podMonitor | nindent 2 }}
{{- else if include "kvfleet.monitor" . }}
apiVersion: v1
kind: Service
metadata:
  {{- include "kvfleet.named" (dict "root" . "suffix" "-metrics") | nindent 2 }}
spec:
  clusterIP: None
  # Scrape an unready operator too: its metrics show the cause.
  publishNotReadyAddresses: true
  selector:
    {{- include "kvfleet.selector" . | nindent 4 }}
  ports:
  - name: metrics
    port: {{ .Values.metrics.port }}
    targetPort: metrics
    appProtocol: http
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "kvfleet.named" (dict "root" . "labels" .Values.serviceMonitor.labels) | nindent 2 }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "kvfleet.selector" . | nindent 6 }}
  endpoints:
  {{- include "kvfleet.endpoint" .Values.serviceMonitor | nindent 2 }}
{{- end }}
