{{/* `helm upgrade --reuse-values` keeps the defaults of an earlier chart, which has no distribution. */}}
{{- define "steward.distribution" }}{{ .Values.distribution | default "kubeadm" }}{{ end }}

{{/* Not empty for k3s and RKE2, whose servers have etcd, the API server, or both. */}}
{{- define "steward.isRancher" }}{{ if has .Values.distribution (list "k3s" "rke2") }}yes{{ end }}{{ end }}

{{/* etcd's client files on a master, as JSON. The distribution's replace those that are still kubeadm's. */}}
{{- define "steward.hostFiles" -}}
{{- $dir := "/etc/kubernetes/pki/etcd/" }}
{{- $kubeadm := dict "ca" "ca.crt" "cert" "healthcheck-client.crt" "key" "healthcheck-client.key" }}
{{- $own := $kubeadm }}
{{- $ownDir := $dir }}
{{- if include "steward.isRancher" . }}
  {{- $ownDir = printf "/var/lib/rancher/%s/server/tls/etcd/" .Values.distribution }}
  {{- $own = dict "ca" "server-ca.crt" "cert" "client.crt" "key" "client.key" }}
{{- else if eq (include "steward.distribution" .) "k0s" }}
  {{- /* The key belongs to the API server's user. Its group is root, and may read it. */}}
  {{- $ownDir = "/var/lib/k0s/pki/" }}
  {{- $own = dict "ca" "etcd/ca.crt" "cert" "apiserver-etcd-client.crt" "key" "apiserver-etcd-client.key" }}
{{- end }}
{{- $files := dict }}
{{- range $name, $path := .Values.etcd.hostFiles }}
  {{- $_ := set $files $name (ternary (print $ownDir (get $own $name)) $path (eq $path (print $dir (get $kubeadm $name)))) }}
{{- end }}
{{- toJson $files }}
{{- end }}

{{/* Where a pod on the masters runs. */}}
{{- define "steward.masters" -}}
{{- $affinity := .Values.affinity | default dict | deepCopy }}
{{- if not .Values.nodeSelector }}
  {{- /* kubeadm leaves the label's value empty, and other distributions set it to "true". */}}
  {{- $role := ternary "control-plane" "etcd" (empty (include "steward.isRancher" .)) }}
  {{- $master := dict "key" (print "node-role.kubernetes.io/" $role) "operator" "Exists" }}
  {{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
  {{- $nodes := $affinity.nodeAffinity | default dict }}
  {{- $terms := (get $nodes $required | default dict).nodeSelectorTerms | default (list dict) }}
  {{- /* A node needs to match only one term, so each gets the label. */}}
  {{- range $terms }}{{ $_ := set . "matchExpressions" (append (.matchExpressions | default list) $master) }}{{ end }}
  {{- $_ := set $affinity "nodeAffinity" (set $nodes $required (dict "nodeSelectorTerms" $terms)) }}
{{- end }}
{{- with $affinity }}
affinity: {{ toJson . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- if .Values.tolerations }}
tolerations: {{ toJson .Values.tolerations }}
{{- else if eq .Values.mode "DaemonSet" }}
tolerations: [{operator: Exists}]
{{- else }}
# A job must not be scheduled to a master that is unreachable.
tolerations:
  - {key: node-role.kubernetes.io/control-plane, operator: Exists}
  - {key: node-role.kubernetes.io/master, operator: Exists}
  - {key: node-role.kubernetes.io/etcd, operator: Exists}
  - {key: CriticalAddonsOnly, operator: Exists}
{{- end }}
{{- end }}
