{{/* The first azure block of a store or a copy with a workload identity, as JSON; empty without one. */}}
{{- define "steward.workloadIdentity" -}}
{{- $found := list }}
{{- range prepend (.Values.config.copies | default list) .Values.config }}
  {{- if eq (dig "azure" "identity" "" .) "workload" }}{{ $found = append $found .azure }}{{ end }}
{{- end }}
{{- if $found }}{{ first $found | toJson }}{{ end }}
{{- end }}
