{{- /*
`helm upgrade --reuse-values` replaces values.yaml with that of the installed release. This template adds the defaults of the values that
are newer than that release to .Values. Any other missing value was removed by the user with null, and stays missing.

Helm renders the most deeply nested template first, so no other may be as deep as this one. Templates cannot read values.yaml, so defaults/
has a copy for each version, which `make fix` writes.
*/}}

{{- /* Takes three maps: values, and the defaults of the installed release (known) and of this chart (current). */}}
{{- define "kvfleet.complete" }}
{{- range $key, $default := .current }}
{{- $value := index $.values $key }}
{{- if not (hasKey $.values $key) }}
{{- if not (hasKey $.known $key) }}
{{- $_ := set $.values $key $default }}
{{- end }}
{{- else if and (kindIs "map" $value) (kindIs "map" $default) }}
{{- include "kvfleet.complete" (dict "values" $value "known" (index $.known $key | default dict) "current" $default) }}
{{- end }}
{{- end }}
{{- /* Helm drops a null only together with the default that it removes, and reused defaults may lack that. */}}
{{- range $key, $value := .values }}
{{- if kindIs "invalid" $value }}
{{- $_ := unset $.values $key }}
{{- end }}
{{- end }}
{{- end }}

{{- $current := "0.0.0" }}
{{- range $path, $_ := .Files.Glob "defaults/*.yaml" }}
{{- $version := base $path | trimSuffix ".yaml" }}
{{- if eq ((semver $version).Compare (semver $current)) 1 }}
{{- $current = $version }}
{{- end }}
{{- end }}

{{- /* 0.1.0 and 0.2.0 have no defaultsVersion. Only the second has these values, which no user has a reason to remove. */}}
{{- $since := pick .Values "namespaceOverride" "createGlobalResources" "maxConcurrentReconciles" "revisionHistoryLimit" }}
{{- $installed := .Values.defaultsVersion | default (eq (len $since) 4 | ternary "0.2.0" "0.1.0") }}
{{- $known := .Files.Get (printf "defaults/%s.yaml" $installed) | fromYaml }}
{{- include "kvfleet.complete" (dict "values" .Values "known" $known "current" (.Files.Get (printf "defaults/%s.yaml" $current) | fromYaml)) }}
