{{- $wanted := .Values.monitoring }}
{{- if and (eq .Values.mode "CronJob") (or $wanted.podMonitor $wanted.rules $wanted.dashboard) }}
  {{- fail "monitoring needs mode DaemonSet, Deployment or StatefulSet: a CronJob has no metrics" }}
{{- end }}
{{- $metadata := merge (include "steward.metadata" . | fromYaml) (dict "labels" $wanted.labels) }}
{{- if $wanted.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "steward.labels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      # The rules expect this job, and stewardd's own label "cluster".
      honorLabels: true
      relabelings: [{action: replace, targetLabel: job, replacement: stewardd}]
    {{- if eq .Values.mode "StatefulSet" }}
    # Only the members have this port.
    - port: metrics
    {{- end }}
{{- end }}
{{- if $wanted.rules }}
{{- $alerts := .Files.Get "files/alerts.yaml" | fromYaml }}
{{- $recording := .Files.Get "files/recording.yaml" | fromYaml }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  groups: {{- concat $alerts.groups $recording.groups | toYaml | nindent 4 }}
{{- end }}
{{- if $wanted.dashboard }}
{{- $own := dict "name" (print $metadata.name "-dashboard") "labels" (dict "grafana_dashboard" "1") }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- merge $own $metadata | toYaml | nindent 2 }}
data:
  etcd-steward.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
