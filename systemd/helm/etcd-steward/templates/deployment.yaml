{{- if eq .Values.mode "Deployment" }}
{{- if .Values.etcd.onMasters }}{{ fail "mode Deployment is for an etcd behind a Service: turn etcd.onMasters off" }}{{ end -}}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "steward.metadata" . | nindent 2 }}
spec:
  replicas: 1
  # The old pod stores its last changes and gives its turn up before the new one starts.
  strategy: {type: Recreate}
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
            httpGet: {port: http, path: /healthz}
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 4
          # Ready means that there is a recent backup.
          readinessProbe:
            httpGet: {port: http, path: /readyz}
            timeoutSeconds: 10
{{- end }}
