{{/*
The parts that all pods of the chart have. After `helm upgrade --reuse-values`, each value that an earlier chart
lacked is missing.
*/}}

{{/* Takes the chart's context, and the pod's own labels and annotations. */}}
{{- define "steward.podMetadata" -}}
{{- $chart := first . }}
{{- $labels := merge (include "steward.labels" $chart | fromYaml) (index . 1) }}
{{- if include "steward.workloadIdentity" $chart }}
  {{- /* Azure's webhook gives a token only to pods with this label. */}}
  {{- $labels = set $labels "azure.workload.identity/use" "true" }}
{{- end }}
{{- $metadata := dict }}
{{- range $field, $own := dict "labels" $labels "annotations" (last .) }}
  {{- $name := print "pod" (title $field) }}
  {{- range $key, $value := get $chart.Values $name | default dict }}
    {{- if and (hasKey $own $key) (ne (get $own $key) $value) }}
      {{- fail (printf "%s.%s would replace what the chart sets" $name $key) }}
    {{- end }}
    {{- $_ := set $own $key $value }}
  {{- end }}
  {{- if $own }}{{ $_ := set $metadata $field $own }}{{ end }}
{{- end }}
{{- toYaml $metadata }}
{{- end }}

{{/* Takes the chart's context, and whether the pod uses files of its master. */}}
{{- define "steward.podSecurity" -}}
{{- $values := (first .).Values }}
{{- $context := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 }}
{{- if last . }}
  {{- /* The master's files belong to root. Without capabilities, root can read no other user's. */}}
  {{- /* The kubelet does not relabel a hostPath, so SELinux would deny it to an ordinary container. */}}
  {{- $context = dict "runAsUser" 0 "runAsGroup" 0 "seLinuxOptions" (dict "type" "spc_t") }}
{{- else if $values.volume }}
  {{- /* The kubelet would otherwise visit every file of the store at each start. */}}
  {{- $_ := set $context "fsGroupChangePolicy" "OnRootMismatch" }}
{{- end }}
{{- $_ := set $context "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- with $values.seLinuxOptions }}{{ $_ := set $context "seLinuxOptions" . }}{{ end }}
{{- range $key, $value := $values.podSecurityContext }}
  {{- if and (eq $key "seLinuxOptions") $values.seLinuxOptions }}
    {{- fail "set only one of seLinuxOptions and podSecurityContext.seLinuxOptions" }}
  {{- end }}
  {{- $_ := set $context $key $value }}
  {{- if has (toJson $value) (list `""` "null") }}{{ $_ := unset $context $key }}{{ end }}
{{- end -}}
securityContext: {{- toYaml $context | nindent 2 }}
{{- end }}

{{/* steward's variables, and the user's. Takes the chart's context and the directory of the signing key. */}}
{{- define "steward.env" -}}
{{- $env := (first .).Values.env }}
{{- $own := dict "CREDENTIALS_DIRECTORY" "/etc/steward" "STATE_DIRECTORY" (last .) }}
{{- /* The root is read-only, and the image has no /tmp. */}}
{{- $own = merge $own (dict "CACHE_DIRECTORY" "/var/cache/steward" "TMPDIR" "/var/cache/steward") }}
{{- /* Journals are refused below an emptyDir, which all users can change. */}}
{{- $own = set $own "STEWARD_STATE" "/dev/shm/steward" }}
{{- /* A server-side apply refuses a variable that is listed twice. */}}
{{- range $env }}{{ $own = unset $own .name }}{{ end }}
{{- $lines := list }}
{{- range $name, $value := $own }}{{ $lines = append $lines (printf "- {name: %s, value: %s}" $name $value) }}{{ end }}
{{- range $env }}{{ $lines = append $lines (print "- " (toJson .)) }}{{ end }}
{{- join "\n" $lines }}
{{- end }}
