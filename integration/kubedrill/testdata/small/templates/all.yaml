apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {password: hunter2}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: {{ .Values.image | default "v1" }}}]}
{{- if .Values.extras }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: extra}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: notes}
{{- end }}
{{- if .Values.hook }}
---
# It never finishes. The test changes the Deployment in its place.
apiVersion: batch/v1
kind: Job
metadata: {name: scale-down, annotations: {helm.sh/hook: pre-delete}}
spec:
  suspend: true
  template: {spec: {restartPolicy: Never, containers: [{name: c, image: kubectl}]}}
{{- end }}
