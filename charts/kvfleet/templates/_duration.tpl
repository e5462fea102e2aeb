{{- /* Converts a duration that matches the schema, such as 1m30s or 1.5m, to whole milliseconds. */}}
{{- define "kvfleet.milliseconds" -}}
{{- $factors := dict "w" 604800000 "d" 86400000 "h" 3600000 "m" 60000 "s" 1000 "ms" 1 }}
{{- $total := 0.0 }}
{{- range regexFindAll "[0-9.]+[a-z]+" . -1 }}
{{- $total = addf $total (mulf (regexFind "[0-9.]+" . | float64) (get $factors (regexFind "[a-z]+" .))) }}
{{- end }}
{{- int64 $total }}
{{- end }}
