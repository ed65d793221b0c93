{{/*
Stands for the release's name in all names and selectors. It must not depend on .Chart.Name or an alias: under
another name, the members of an upgraded release would get empty volumes.
*/}}
{{- define "steward.fullname" -}}
{{- $suffix := .Values.nameOverride | default "" }}
{{- $name := ternary .Release.Name (print .Release.Name "-" $suffix) (contains $suffix .Release.Name) }}
{{- .Values.fullnameOverride | default $name }}
{{- end }}

{{- define "steward.labels" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default "etcd-steward" | toYaml }}
app.kubernetes.io/instance: {{ include "steward.fullname" . | quote }}
{{- end }}

{{- define "steward.metadata" }}{{ include "steward.metadataOf" (list . (include "steward.fullname" .)) }}{{ end }}

{{/* Takes the chart's context and the object's name. */}}
{{- define "steward.metadataOf" -}}
name: {{ quote (last .) }}
namespace: {{ quote (first .).Release.Namespace }}
labels: {{- include "steward.labels" (first .) | nindent 2 }}
{{- end }}

{{/* The name of the workload that takes the backups. In mode StatefulSet, etcd has the release's name. */}}
{{- define "steward.name" -}}
{{- if ne .Values.mode "StatefulSet" }}{{ include "steward.fullname" . }}
{{- else }}{{ .Values.daemonName | default (print (include "steward.fullname" .) "-stewardd") }}{{ end }}
{{- end }}

{{/* Not empty if the pod runs on a master. */}}
{{- define "steward.onMasters" -}}
{{- if and .Values.etcd.onMasters (ne .Values.mode "StatefulSet") }}yes{{ end }}
{{- end }}

{{/* Not empty if the pod reads etcd's client files from its master. */}}
{{- define "steward.readsHostFiles" -}}
{{- $isSecure := hasPrefix "https" (first .Values.cluster.endpoints) }}
{{- if and (include "steward.onMasters" .) (not .Values.etcd.tlsSecret) $isSecure }}yes{{ end }}
{{- end }}

{{/* What the members' pods share with the pod that takes the backups. */}}
{{- define "steward.account" -}}
automountServiceAccountToken: false
# The variables of a Service named etcd would look like etcd's settings.
enableServiceLinks: false
{{- with .Values.serviceAccountName | default (and (include "steward.workloadIdentity" .) (include "steward.fullname" .)) }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- $secrets := .Values.imagePullSecrets | default list }}
{{- /* Parent charts list either names or objects. */}}
{{- $global := (.Values.global | default dict).imagePullSecrets | default list }}
{{- range ternary $global (list $global) (kindIs "slice" $global) }}
  {{- $secrets = append $secrets (ternary . (dict "name" .) (kindIs "map" .)) | uniq }}
{{- end }}
imagePullSecrets: {{ toJson $secrets }}
{{- end }}

{{- define "steward.offMasters" -}}
dnsPolicy: {{ .Values.dnsPolicy | default "ClusterFirst" }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "steward.confined" -}}
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  readOnlyRootFilesystem: true
{{- end }}

{{- define "steward.pod" -}}
{{- $daemon := eq .Values.mode "DaemonSet" -}}
{{ include "steward.account" . }}
# A running backup has 10 s to finish and 25 s to clean up.
terminationGracePeriodSeconds: 45
{{- if include "steward.onMasters" . }}
# etcd listens on the master's loopback, and backups must not depend on the pod network.
hostNetwork: true
{{- /* The master's resolver works without the cluster, but knows no Service. */}}
{{- $services := regexMatch `\.svc([.:/",]|$)` (list .Values.config .Values.cluster .Values.env | toJson) }}
dnsPolicy: {{ .Values.dnsPolicy | default (ternary "ClusterFirstWithHostNet" "Default" $services) }}
priorityClassName: {{ .Values.priorityClassName | default "system-cluster-critical" | toYaml }}
{{- include "steward.masters" . }}
{{- else }}
# Backups carry the name of their host.
hostname: {{ include "steward.name" . | replace "." "-" | quote }}
{{ include "steward.offMasters" . }}
{{- with .Values.affinity }}
affinity: {{ toJson . }}
{{- end }}
{{- end }}
{{ include "steward.podSecurity" (list . (or $daemon (include "steward.readsHostFiles" .))) }}
volumes:
  {{- include "steward.secretVolumes" (list . (not .Values.withholdIdentity)) | nindent 2 }}
  {{- range $name, $parent := dict "state" "/var/lib" "cache" "/var/cache" }}
  - name: {{ $name }}
    {{- if $daemon }}
    hostPath: {path: {{ $parent }}/steward-pods/{{ $.Release.Namespace }}/{{ include "steward.fullname" $ }}, type: DirectoryOrCreate}
    {{- else }}
    emptyDir: {}
    {{- end }}
  {{- end }}
  {{- if .Values.volume }}{{ include "steward.storeVolume" . | nindent 2 }}{{ end }}
  {{- if include "steward.readsHostFiles" . }}
  # Three files, not their directory, which has the key of etcd's CA.
  {{- range $name, $path := include "steward.hostFiles" . | fromJson }}
  - name: etcd-{{ $name }}
    hostPath: {path: {{ quote $path }}, type: File}
  {{- end }}
  {{- end }}
{{- end }}

{{- define "steward.container" -}}
image: {{ toYaml .Values.image }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
env: {{- include "steward.env" (list . "/var/lib/steward") | nindent 2 }}
{{ include "steward.confined" . }}
terminationMessagePolicy: FallbackToLogsOnError
resources: {{- toYaml .Values.resources | nindent 2 }}
volumeMounts:
  - {name: config, mountPath: /etc/steward, readOnly: true}
  - {name: state, mountPath: /var/lib/steward}
  - {name: signing-key, mountPath: /var/lib/steward/signing-key, subPath: signing-key, readOnly: true}
  - {name: cache, mountPath: /var/cache/steward}
  {{- if .Values.volume }}
  - {name: store, mountPath: /store}
  {{- end }}
  {{- if include "steward.readsHostFiles" . }}
  {{- range $name, $_ := .Values.etcd.hostFiles }}
  - {name: etcd-{{ $name }}, mountPath: /etc/etcd-client/{{ $name }}, readOnly: true}
  {{- end }}
  {{- end }}
{{- end }}
