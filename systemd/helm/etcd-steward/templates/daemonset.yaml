{{- if eq .Values.mode "DaemonSet" }}
{{- if not .Values.etcd.onMasters }}{{ fail "etcd.onMasters is off: set mode to Deployment or CronJob" }}{{ end -}}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "steward.metadata" . | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "steward.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "steward.labels" . | nindent 8 }}
      annotations:
        checksum/config: {{ include (print .Template.BasePath "/config.yaml") . | sha256sum | quote }}
    spec:
      {{- include "steward.pod" . | nindent 6 }}
      containers:
        - name: stewardd
          command: [stewardd]
          {{- include "steward.container" . | nindent 10 }}
          ports: [{name: http, containerPort: {{ .Values.port }}}]
          livenessProbe:
            httpGet: {host: 127.0.0.1, port: http, path: /healthz}
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 4
          # Ready means that there is a recent backup.
          readinessProbe:
            httpGet: {host: 127.0.0.1, port: http, path: /readyz}
            timeoutSeconds: 10
{{- end }}
