{{- if eq (toString .Values.enabled) "false" }}
  {{- fail "enabled is off, but only a parent chart's condition can leave this chart out: add one to its Chart.yaml" }}
{{- end }}
{{- $config := deepCopy .Values.config }}
{{- $cluster := deepCopy .Values.cluster }}
{{- if contains "AGE-SECRET-KEY-" (toJson $config | upper) }}
  {{- fail "config has a secret age key: encryption.recipients takes the public one, age1..." }}
{{- end }}
{{- if regexMatch `"age1(…|\.\.\.)"` (toJson $config) }}
  {{- fail "encryption.recipients has the example's placeholder: steward identity new prints your public key" }}
{{- end }}
{{- include "steward.checkStores" . }}
{{- if include "steward.readsHostFiles" . }}
  {{- $files := dict "ca" "/etc/etcd-client/ca" "cert" "/etc/etcd-client/cert" "key" "/etc/etcd-client/key" }}
  {{- $cluster = merge $cluster (dict "tls" $files) }}
{{- end }}
{{- $isLoopback := contains "//127.0.0.1:" (first $cluster.endpoints) }}
{{- if eq .Values.mode "StatefulSet" }}
  {{- if not $isLoopback }}{{ fail "mode StatefulSet backs up its own members: remove cluster.endpoints" }}{{ end }}
  {{- $cluster = set $cluster "endpoints" (list (include "steward.etcd.url" .)) }}
  {{- $cluster = set $cluster "heal" (mergeOverwrite (dict "promote" true) ($cluster.heal | default dict)) }}
  {{- if .Values.etcd.auth }}{{ $cluster = merge $cluster (dict "username" "root") }}{{ end }}
{{- else if and (not .Values.etcd.onMasters) $isLoopback }}
  {{- fail "etcd.onMasters is off: set cluster.endpoints to etcd's Service" }}
{{- end }}
{{- if eq .Values.mode "CronJob" }}
  {{- range $block := list "snapshot" "prune" "verify" "drill" "defrag" }}
    {{- if dig $block "schedule" "" $cluster }}
      {{- fail (printf "cluster.%s.schedule needs mode DaemonSet or Deployment: a CronJob has only cronJob.schedule" $block) }}
    {{- end }}
  {{- end }}
  {{- range keys (pick $config "copies" "notify" "limits") (pick $cluster "changes" "health" "ping" "standby") }}
    {{- fail (printf "%s needs mode DaemonSet or Deployment" .) }}
  {{- end }}
{{- else }}
  {{- /* The kubelet probes a pod with a network of its own at the pod's address. */}}
  {{- $address := ternary "" "127.0.0.1" (or .Values.monitoring.podMonitor (ne .Values.mode "DaemonSet")) }}
  {{- $config = set $config "listen" (printf "%s:%d" $address (int .Values.port)) }}
{{- end }}
{{- if .Values.configInSecret }}
  {{- if ne .Values.mode "StatefulSet" }}{{ fail "configInSecret needs mode StatefulSet" }}{{ end }}
  {{- if or .Values.config.store .Values.withholdIdentity }}
    {{- fail "configInSecret goes with neither config nor withholdIdentity" }}
  {{- end }}
{{- else -}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "steward.metadata" . | nindent 2 }}
data:
  steward.yaml: | {{- set $config "clusters" (list $cluster) | toYaml | nindent 4 }}
{{ end -}}
