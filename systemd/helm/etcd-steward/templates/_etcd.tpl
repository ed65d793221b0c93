{{- define "steward.etcd.scheme" }}{{ ternary "http" "https" (empty .Values.etcd.tlsSecret) }}{{ end }}

{{- define "steward.etcd.url" -}}
{{ include "steward.etcd.scheme" . }}://{{ include "steward.fullname" . }}.{{ .Release.Namespace }}.svc:2379
{{- end }}

{{/* Takes the name of a flag. */}}
{{- define "steward.etcd.variable" }}ETCD_{{ upper . | replace "-" "_" }}{{ end }}

{{/* The settings of etcd that the chart decides. */}}
{{- define "steward.etcd.env" -}}
{{- $etcd := .Values.etcd }}
{{- $scheme := include "steward.etcd.scheme" . }}
{{- $name := include "steward.fullname" . }}
{{- $first := print $name "-0" -}}
- {name: ETCD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
- {name: DOMAIN, value: "{{ $name }}-members.$(NAMESPACE).svc"}
- {name: ETCD_DATA_DIR, value: /var/lib/etcd}
- {name: ETCD_LISTEN_PEER_URLS, value: "{{ $scheme }}://0.0.0.0:2380"}
- {name: ETCD_LISTEN_CLIENT_URLS, value: "{{ $scheme }}://0.0.0.0:2379"}
# For the kubelet's probe and for Prometheus, which have no client certificate.
- {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381"}
- {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "{{ $scheme }}://$(ETCD_NAME).$(DOMAIN):2380"}
- {name: ETCD_ADVERTISE_CLIENT_URLS, value: "{{ $scheme }}://$(ETCD_NAME).$(DOMAIN):2379"}
# Every member must know the first one. It learns the others from that one and from the Service.
- {name: ETCD_INITIAL_CLUSTER, value: "{{ $first }}={{ $scheme }}://{{ $first }}.$(DOMAIN):2380"}
{{- if $etcd.tlsSecret }}
- {name: ETCD_CERT_FILE, value: /etc/steward/etcd-cert}
- {name: ETCD_KEY_FILE, value: /etc/steward/etcd-key}
{{- if $etcd.clientCertificates }}
# The CA alone makes etcd require a certificate. With client-cert-auth, the certificate's name would count as a
# user, and the HTTP gateway would refuse clients that log in with a password.
- {name: ETCD_TRUSTED_CA_FILE, value: /etc/steward/etcd-ca}
- {name: ETCD_CLIENT_CERT_AUTH, value: {{ not $etcd.auth | quote }}}
{{- end }}
{{- $peer := ternary "/etc/steward" "/etc/etcd-peer" (empty $etcd.peerTLSSecret) }}
- {name: ETCD_PEER_CERT_FILE, value: {{ $peer }}/etcd-cert}
- {name: ETCD_PEER_KEY_FILE, value: {{ $peer }}/etcd-key}
- {name: ETCD_PEER_TRUSTED_CA_FILE, value: {{ $peer }}/etcd-ca}
- {name: ETCD_PEER_CLIENT_CERT_AUTH, value: "true"}
{{- end }}
{{- end }}

{{/* Refuses values with which the members would not start, or not find each other. */}}
{{- define "steward.etcd.check" -}}
{{- $etcd := .Values.etcd }}
{{- $name := include "steward.fullname" . }}
{{- if not (and $etcd.image $etcd.storage) }}
  {{- fail "mode StatefulSet lacks its defaults: upgrade with --reset-then-reuse-values" }}
{{- end }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) }}
  {{- fail (printf "%s names a Service: begin it with a letter, and use no dot and at most 52 characters" $name) }}
{{- end }}
{{- if eq (include "steward.name" .) $name }}{{ fail (print "daemonName must differ from " $name) }}{{ end }}
{{- if and $etcd.peerTLSSecret (not $etcd.tlsSecret) }}{{ fail "etcd.peerTLSSecret needs etcd.tlsSecret" }}{{ end }}
{{- if and $etcd.new $etcd.restoreFrom }}{{ fail "set only one of etcd.new and etcd.restoreFrom" }}{{ end }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $wanted := printf `"%s://0.0.0.0:2380"` (include "steward.etcd.scheme" .) }}
{{- if and $running (not (contains $wanted (toJson $running.spec))) }}
  {{- fail "TLS cannot be turned on or off while the members exist: make a copy with etcd.restoreFrom" }}
{{- end }}
{{- end }}

{{/* Takes the chart's context and the data of the Secret. */}}
{{- define "steward.etcd.notes" -}}
{{- $secret := last . }}
{{- with first . }}
{{- $etcd := .Values.etcd }}
{{- $name := include "steward.fullname" . }}
{{- $kubectl := print "kubectl -n " .Release.Namespace -}}
etcd is at {{ include "steward.etcd.url" . }}
{{- if not $etcd.tlsSecret }}, WITHOUT TLS{{ end }}
{{- if not (include "steward.etcd.credential" .) }}, and open to every pod, as etcd.openToEveryPod allows{{ end }}.
{{- if include "steward.etcd.hasPolicy" . }}
The NetworkPolicy {{ $name }}-peers limits the peer port to this release's pods, if your network plugin enforces it.
{{- end }}
{{- if and $etcd.auth (not (hasKey $secret "etcd-password")) }}
NO MEMBER GETS READY until the Secret {{ .Values.secret }} has an etcd-password.
{{- end }}
{{- if and (or $etcd.restore $etcd.restoreFrom) (not (hasKey $secret "age-identity")) (not .Values.config.encryption.none) }}
NO MEMBER CAN RESTORE until the Secret {{ .Values.secret }} has an age-identity.
{{- end }}
{{- if not (or (hasKey $secret "notify-urls") (dig "notify" "urls_file" "" .Values.config)) }}
stewardd sends no notification until the Secret {{ .Values.secret }} has notify-urls.
{{- end }}
{{- if $etcd.new }}
Once the members are ready, upgrade with --set etcd.new=false, so that a mistyped store cannot begin another cluster.
{{- else if and .Release.IsInstall (not $etcd.restoreFrom) }}
If the store has no backup yet, the members wait until you upgrade with --set etcd.new=true.
{{- end }}

Check the members:
  {{ $kubectl }} rollout status --timeout 5m statefulset/{{ $name }}
A member that waits says why:
  {{ $kubectl }} logs -c etcd {{ $name }}-0
While a member is not ready, Kubernetes does not give new values to the others. Replace one that waits for them:
  {{ $kubectl }} delete pod {{ $name }}-0
{{- end }}
{{- end }}
