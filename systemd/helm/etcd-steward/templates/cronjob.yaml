{{- if eq .Values.mode "CronJob" -}}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "steward.metadata" . | nindent 2 }}
spec:
  schedule: {{ quote .Values.cronJob.schedule }}
  timeZone: {{ quote .Values.cronJob.timeZone }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A job that hangs would keep all later ones from starting.
      activeDeadlineSeconds: 10800
      template:
        metadata: {{- include "steward.podMetadata" (list . dict dict) | nindent 10 }}
        spec:
          restartPolicy: Never
          {{- include "steward.pod" . | nindent 10 }}
          {{- /* The image has no shell, and init containers run in order. */}}
          {{ ternary "initContainers" "containers" .Values.cronJob.prune }}:
            - name: create
              command: [steward, backup, create, --fail-on-break]
              {{- include "steward.container" . | nindent 14 }}
          {{- if .Values.cronJob.prune }}
            - name: verify
              command: [steward, backup, verify]
              {{- include "steward.container" . | nindent 14 }}
          containers:
            - name: prune
              # concurrencyPolicy keeps two prunes apart, also where the store cannot hold a lock.
              command: [steward, backup, prune, --yes, --alone]
              {{- include "steward.container" . | nindent 14 }}
          {{- end }}
{{- end }}
