{{/*
Who can use the etcd of mode StatefulSet. Its peer port takes Raft messages, and so any write, without a password.
Only peer certificates, which come with etcd.tlsSecret, or a NetworkPolicy close that port.

An opt-out is compared as JSON: Helm can skip the schema, and a template takes the string "false" for true.
*/}}

{{/* What clients must show: "certificate", only a "password", or nothing. */}}
{{- define "steward.etcd.credential" -}}
{{- with .Values.etcd }}
  {{- if and .tlsSecret .clientCertificates }}certificate{{ else if .auth }}password{{ end }}
{{- end }}
{{- end }}

{{- define "steward.etcd.hasPolicy" -}}
{{- $isOwn := eq (toJson .Values.etcd.ownNetworkPolicy) "true" }}
{{- if and (eq (include "steward.etcd.credential" .) "password") (not $isOwn) }}yes{{ end }}
{{- end }}

{{/* The variables of etcd that the user sets, and that lead around the password or the certificates. */}}
{{- define "steward.etcd.bypasses" -}}
{{- $variables := dict }}
{{- range $flag, $value := .Values.etcd.settings }}
  {{- $_ := set $variables (include "steward.etcd.variable" $flag) $value }}
{{- end }}
{{- range .Values.env }}{{ $_ := set $variables .name .value }}{{ end }}
{{- /* The API v2 of etcd 3.5 changes the members, and has its own users. */}}
{{- $opens := "CONFIG_FILE=.|LISTEN_PEER_URLS=|PEER_TRUSTED_CA_FILE=$|ENABLE_V2=[1tT]" }}
{{- if not .Values.etcd.auth }}
  {{- /* The HTTP gateway passes requests on with the member's own certificate. */}}
  {{- $opens = print $opens "|TRUSTED_CA_FILE=$|LISTEN_CLIENT(_HTTP)?_URLS=.*http://" }}
{{- end }}
{{- $found := list }}
{{- range $name, $value := $variables }}
  {{- if regexMatch (printf "^ETCD_(%s)" $opens) (printf "%s=%v" $name (default "" $value)) }}
    {{- $found = append $found $name }}
  {{- end }}
{{- end }}
{{- join " and " $found }}
{{- end }}

{{/* Refuses an open etcd that was not asked for. It looks nothing up, so that Argo CD gets the same answer. */}}
{{- define "steward.etcd.checkAccess" -}}
{{- if ne (toJson .Values.etcd.openToEveryPod) "true" }}
  {{- /* A dependency's values are below its alias, and the path of its templates has every level. */}}
  {{- $etcd := append (dir .Template.BasePath | splitList "/charts/" | rest) "etcd" | join "." }}
  {{- $optOut := printf "--set %s.openToEveryPod=true" $etcd }}
  {{- if not (include "steward.etcd.credential" .) }}
    {{- fail (join "\n" (list
      "etcd would be open to every pod. Choose one:"
      (printf "- a password, as the key etcd-password of the Secret %s:" .Values.secret)
      (printf "    --set %s.auth=true" $etcd)
      "- client certificates, from a Secret with ca.crt, tls.crt and tls.key (running members cannot turn TLS on):"
      (printf "    --set %s.tlsSecret=%s,%[1]s.clientCertificates=true" $etcd (.Values.etcd.tlsSecret | default "etcd-tls"))
      "- neither, which leaves an existing installation unchanged:"
      (print "    " $optOut))) }}
  {{- end }}
  {{- with include "steward.etcd.bypasses" . }}
    {{- fail (printf "etcd could be open to every pod through %s: remove that from env or etcd.settings, or pass %s" . $optOut) }}
  {{- end }}
{{- end }}
{{- end }}
