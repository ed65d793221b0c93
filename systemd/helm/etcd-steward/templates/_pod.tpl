{{- define "steward.labels" -}}
app.kubernetes.io/name: etcd-steward
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "steward.metadata" -}}
name: {{ quote .Release.Name }}
namespace: {{ quote .Release.Namespace }}
labels: {{- include "steward.labels" . | nindent 2 }}
{{- end }}

{{/* Not empty if the pod reads etcd's client files from its master. */}}
{{- define "steward.readsHostFiles" -}}
{{- $etcd := .Values.etcd }}
{{- if and $etcd.onMasters (not $etcd.tlsSecret) (hasPrefix "https" (first .Values.cluster.endpoints)) }}yes{{ end }}
{{- end }}

{{- define "steward.pod" -}}
{{- $daemon := eq .Values.mode "DaemonSet" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
# A running backup has 10 s to finish and 25 s to clean up.
terminationGracePeriodSeconds: 45
{{- if .Values.etcd.onMasters }}
# etcd listens on the master's loopback, and backups must not depend on the pod network.
hostNetwork: true
{{- /* The master's resolver works without the cluster, but knows no Service. */}}
{{- $services := regexMatch `\.svc([.:/",]|$)` (list .Values.config .Values.cluster .Values.env | toJson) }}
dnsPolicy: {{ .Values.dnsPolicy | default (ternary "ClusterFirstWithHostNet" "Default" $services) }}
priorityClassName: system-cluster-critical
nodeSelector: {{ .Values.nodeSelector | default (dict "node-role.kubernetes.io/control-plane" "") | toJson }}
{{- /* A job must not be scheduled to a master that is unreachable. */}}
{{- $taints := ternary (dict) (dict "key" "node-role.kubernetes.io/control-plane") $daemon }}
tolerations: {{ .Values.tolerations | default (list (set $taints "operator" "Exists")) | toJson }}
{{- else }}
# Backups carry the name of their host.
hostname: {{ .Release.Name | replace "." "-" | quote }}
dnsPolicy: {{ .Values.dnsPolicy | default "ClusterFirst" }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}
securityContext:
  seccompProfile: {type: RuntimeDefault}
  {{- if or $daemon (include "steward.readsHostFiles" .) }}
  # The master's files belong to root. Without capabilities, it can read no other user's.
  runAsUser: 0
  runAsGroup: 0
  # The kubelet does not relabel a hostPath, so SELinux would deny it to an ordinary container.
  seLinuxOptions: {{ .Values.seLinuxOptions | default (dict "type" "spc_t") | toJson }}
  {{- else }}
  {{- with .Values.seLinuxOptions }}
  seLinuxOptions: {{ toJson . }}
  {{- end }}
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  {{- end }}
volumes:
  - name: config
    projected:
      defaultMode: 0400
      sources:
        - configMap: {name: {{ quote .Release.Name }}}
        - secret: {name: {{ quote .Values.secret }}}
        {{- with .Values.etcd.tlsSecret }}
        - secret:
            name: {{ quote . }}
            items: [{key: ca.crt, path: etcd-ca}, {key: tls.crt, path: etcd-cert}, {key: tls.key, path: etcd-key}]
        {{- end }}
  # Without this key the pod does not start, so it never signs with one that is lost afterwards.
  - name: signing-key
    secret:
      secretName: {{ quote .Values.secret }}
      items: [{key: signing-key, path: signing-key, mode: 0400}]
  {{- range $name, $parent := dict "state" "/var/lib" "cache" "/var/cache" }}
  - name: {{ $name }}
    {{- if $daemon }}
    hostPath: {path: {{ $parent }}/steward-pods/{{ $.Release.Namespace }}/{{ $.Release.Name }}, type: DirectoryOrCreate}
    {{- else }}
    emptyDir: {}
    {{- end }}
  {{- end }}
  {{- if include "steward.readsHostFiles" . }}
  # Three files, not their directory, which has the key of etcd's CA.
  {{- range $name, $path := .Values.etcd.hostFiles }}
  - name: etcd-{{ $name }}
    hostPath: {path: {{ quote $path }}, type: File}
  {{- end }}
  {{- end }}
{{- end }}

{{- define "steward.container" -}}
image: {{ quote .Values.image }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
env:
  - {name: CREDENTIALS_DIRECTORY, value: /etc/steward}
  - {name: STATE_DIRECTORY, value: /var/lib/steward}
  - {name: CACHE_DIRECTORY, value: /var/cache/steward}
  {{- if eq .Values.mode "Deployment" }}
  # For the journal of `steward member remove`, which is refused below a directory that all can write.
  - {name: STEWARD_STATE, value: /dev/shm/steward}
  {{- end }}
  {{- range .Values.env }}
  - {{ toJson . }}
  {{- end }}
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  readOnlyRootFilesystem: true
terminationMessagePolicy: FallbackToLogsOnError
resources: {{ toJson .Values.resources }}
volumeMounts:
  - {name: config, mountPath: /etc/steward, readOnly: true}
  - {name: state, mountPath: /var/lib/steward}
  - {name: signing-key, mountPath: /var/lib/steward/signing-key, subPath: signing-key, readOnly: true}
  - {name: cache, mountPath: /var/cache/steward}
  {{- if include "steward.readsHostFiles" . }}
  {{- range $name, $_ := .Values.etcd.hostFiles }}
  - {name: etcd-{{ $name }}, mountPath: /etc/etcd-client/{{ $name }}, readOnly: true}
  {{- end }}
  {{- end }}
{{- end }}
