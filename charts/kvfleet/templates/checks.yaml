{{- /* Rejects conflicting values. */}}
{{- if not (or .Values.createGlobalResources .Values.watchNamespaces) }}
{{- fail "createGlobalResources: false is for a further release, which must not work in all namespaces: list its own in watchNamespaces" }}
{{- end }}
{{- if not (or .Values.serviceAccount.create .Values.serviceAccount.name) }}
{{- fail "serviceAccount.create is false: name the account that exists in serviceAccount.name" }}
{{- end }}
{{- if eq (int .Values.health.port) (int .Values.metrics.port) }}
{{- fail "health.port and metrics.port are the same: give each its own" }}
{{- end }}
{{- if and (eq (toString .Values.podMonitor.enabled) "true") (eq (toString .Values.serviceMonitor.enabled) "true") }}
{{- fail "podMonitor.enabled and serviceMonitor.enabled would collect every series twice: choose one" }}
{{- end }}
{{- $lease := include "kvfleet.milliseconds" .Values.leaderElection.leaseDuration | int64 }}
{{- if or (lt $lease 2000) (gt $lease 300000) (mod $lease 1000) }}
{{- fail "leaderElection.leaseDuration must be a whole number of seconds from 2s to 5m" }}
{{- end }}
{{- /* Rejects values with which no pod can run. */}}
{{- range $field, $image := dict "image" .Values.image "node.image" .Values.node.image "backup.image" .Values.backup.image }}
{{- if not (regexMatch "^([a-zA-Z0-9][-a-zA-Z0-9.]*(:[0-9]+)?/|\\[[0-9a-fA-F:]+\\](:[0-9]+)?/)?[a-z0-9]+(([./]|__?|-+)[a-z0-9]+)*(@sha256)?$" $image.repository) }}
{{- fail (printf "%s.repository is %q: write the repository alone, in lower case and without a scheme; a tag goes into %s.tag, and a digest into %s.digest" $field $image.repository $field $field) }}
{{- end }}
{{- if and (kindIs "float64" $image.tag) (ne (floor $image.tag) $image.tag) }}
{{- fail (printf "%s.tag is the number %v: put it in quotes, because YAML reads 1.10 as 1.1" $field $image.tag) }}
{{- end }}
{{- if not (regexMatch "^([a-zA-Z0-9_][a-zA-Z0-9._-]{0,127}(@sha256:[0-9a-f]{64})?)?$" (include "kvfleet.text" $image.tag)) }}
{{- fail (printf "%s.tag is %q: write the tag alone, such as 1.2.3; the rest goes into %s.repository and %s.digest" $field (include "kvfleet.text" $image.tag) $field $field) }}
{{- end }}
{{- range $name, $registry := dict (print $field ".registry") $image.registry "global.imageRegistry" $.Values.global.imageRegistry }}
{{- if regexMatch "://|/$" ($registry | default "") }}
{{- fail (printf "%s is %q: write it without a scheme and a trailing slash, such as registry.example.com" $name $registry) }}
{{- end }}
{{- end }}
{{- end }}
{{- range $part, $amounts := .Values.resources }}
{{- range $name, $amount := $amounts }}
{{- $text := kindIs "string" $amount | ternary $amount (include "kvfleet.text" $amount) }}
{{- if not (regexMatch "^(\\+?([0-9]+\\.?[0-9]*|\\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?)?$" $text) }}
{{- fail (printf "resources.%s.%s is %q, which is not a quantity: write memory as 256Mi or 1Gi, and cpu as 500m or 2" $part $name $text) }}
{{- end }}
{{- if and (has $name (list "memory" "ephemeral-storage")) (regexMatch "^([0-9.]{1,9}[num]|[1-9][0-9]{0,5}|[0-9.]{1,3}(k|Ki))$" $text) }}
{{- fail (printf "resources.%s.%s is %s, which is less than 1Mi: write a size such as 256Mi, because 256m means 0.256 bytes and 256 means 256 bytes" $part $name $text) }}
{{- end }}
{{- if and (eq $name "cpu") (regexMatch "[MGTPE]i?$" $text) }}
{{- fail (printf "resources.%s.cpu is %s, which no node has: write 500m for half a core" $part $text) }}
{{- end }}
{{- end }}
{{- end }}
