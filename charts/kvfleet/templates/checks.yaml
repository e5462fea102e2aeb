{{- /* Values that cannot work together. */}}
{{- if not (or .Values.createGlobalResources .Values.watchNamespaces) }}
{{- fail "createGlobalResources: false is for a further release, which must not work in all namespaces: list its own in watchNamespaces" }}
{{- end }}
{{- if not (or .Values.serviceAccount.create .Values.serviceAccount.name) }}
{{- fail "serviceAccount.create is false: name the account that exists in serviceAccount.name" }}
{{- end }}
{{- if eq (int .Values.health.port) (int .Values.metrics.port) }}
{{- fail "health.port and metrics.port are the same: give each its own" }}
{{- end }}
{{- if and .Values.podMonitor.enabled .Values.serviceMonitor.enabled }}
{{- fail "podMonitor.enabled and serviceMonitor.enabled would collect every series twice: choose one" }}
{{- end }}
