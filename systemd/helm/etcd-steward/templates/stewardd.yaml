{{- if ne .Values.mode "CronJob" }}
{{- $onMasters := include "steward.onMasters" . }}
{{- if and (eq .Values.mode "Deployment") $onMasters }}
  {{- fail "mode Deployment is for an etcd behind a Service: turn etcd.onMasters off" }}
{{- else if and (eq .Values.mode "DaemonSet") (not $onMasters) }}
  {{- fail "etcd.onMasters is off: set mode to Deployment or CronJob" }}
{{- end }}
{{- $name := include "steward.name" . }}
{{- $selector := include "steward.labels" . }}
{{- $hasMembers := eq .Values.mode "StatefulSet" }}
{{- if $hasMembers }}{{ $selector = toYaml (dict "app" $name) }}{{ end }}
{{- $annotations := dict }}
{{- if not .Values.configInSecret }}
  {{- $annotations = dict "checksum/config" (include (print .Template.BasePath "/config.yaml") . | sha256sum) }}
{{- end }}
{{- $host := ternary "" "host: 127.0.0.1, " (empty $onMasters) -}}
apiVersion: apps/v1
kind: {{ ternary "Deployment" "DaemonSet" (empty $onMasters) }}
metadata: {{- include "steward.metadataOf" (list . $name) | nindent 2 }}
spec:
  {{- if not $onMasters }}
  replicas: 1
  # The old pod stores its last changes and gives its turn up before the new one starts.
  strategy: {type: Recreate}
  {{- end }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata: {{- include "steward.podMetadata" (list . (fromYaml $selector) $annotations) | nindent 6 }}
    spec:
      {{- include "steward.pod" . | nindent 6 }}
      containers:
        - name: stewardd
          {{- if .Values.configInSecret }}
          # The kubelet's probes and Prometheus (/metrics) ask at the pod's address.
          command: [stewardd, "--listen=:{{ .Values.port }}"]
          {{- else }}
          command: [stewardd]
          {{- end }}
          {{- include "steward.container" . | nindent 10 }}
          ports: [{name: http, containerPort: {{ .Values.port }}}]
          livenessProbe:
            httpGet: { {{- $host }}port: http, path: /healthz}
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 4
          # Ready means that there is a recent backup.
          readinessProbe:
            httpGet: { {{- $host }}port: http, path: /readyz}
            timeoutSeconds: 10
{{- end }}
