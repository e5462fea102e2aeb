{{- define "kvfleet.apiEgress" -}}
# The API server and DNS, for which there is no portable selector.
- ports:
  {{- range .Values.networkPolicy.apiServerPorts }}
  - port: {{ . }}
  {{- end }}
  {{- range list 53 5353 }}
  - {port: {{ . }}, protocol: UDP}
  - {port: {{ . }}, protocol: TCP}
  {{- end }}
{{- end }}

{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "kvfleet.named" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
    matchExpressions:
    - {key: app.kubernetes.io/name, operator: In, values: [kvfleet-operator, kvfleet-test]}
  policyTypes: [Ingress, Egress]
  # The kubelet's probes need no rule: a pod's own node always reaches it.
  ingress:
  - from: {{ .Values.networkPolicy.metricsFrom | default (list (dict "podSelector" dict)) | toJson }}
    ports:
    - port: {{ .Values.metrics.port }}
  egress:
  {{- include "kvfleet.apiEgress" . | nindent 2 }}
  - to:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/name: kvnode
    ports:
    - port: 9443
  # The status of backup agents, restores, drills and moves.
  - to:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/name: kvbackup
    ports:
    - port: 8081
  {{- $ports := list }}
  {{- range .Values.oidc.allowedHosts }}
  {{- $ports = append $ports (regexFind ":[0-9]+$" . | trimPrefix ":" | default "443") }}
  {{- end }}
  {{- range .Values.extraEnv }}
  {{- if and $ports .value (eq (upper .name) "HTTPS_PROXY") }}
  {{- $ports = append $ports (toString .value | trimSuffix "/" | regexFind ":[0-9]+$" | trimPrefix ":" | default "80") }}
  {{- end }}
  {{- end }}
  {{- with uniq $ports }}
  # OIDC issuers and their proxy. A NetworkPolicy cannot select host names, so the operator checks them.
  - ports:
    {{- range . }}
    - port: {{ . }}
    {{- end }}
  {{- end }}
{{- end }}
