{{/* The volumes config and signing-key. Takes the chart's context, and whether the pod gets the age identity. */}}
{{- define "steward.secretVolumes" -}}
{{- $hasIdentity := last . }}
{{- with first . -}}
- name: config
  projected:
    defaultMode: 0400
    sources:
      {{- if not .Values.configInSecret }}
      - configMap: {name: {{ include "steward.fullname" . | quote }}}
      {{- end }}
      {{- if $hasIdentity }}
      - secret: {name: {{ quote .Values.secret }}}
      {{- else }}
      # A volume cannot leave a key out, so it names all others.
      - secret:
          name: {{ quote .Values.secret }}
          optional: true
          items:
            {{- range include "steward.credentials" . | fromJsonArray }}
            - {key: {{ quote . }}, path: {{ quote . }}}
            {{- end }}
      {{- end }}
      {{- if .Values.etcd.tlsSecret }}
      - secret:
          name: {{ quote .Values.etcd.tlsSecret }}
          items: {{ include "steward.tlsItems" . }}
      {{- end }}
# Without this key the pod does not start, so it never signs with one that is lost afterwards.
- name: signing-key
  secret:
    secretName: {{ quote .Values.secret }}
    items: [{key: signing-key, path: signing-key, mode: 0400}]
{{- end }}
{{- end }}

{{/* `helm upgrade --reuse-values` keeps the defaults of an earlier chart, which has no tlsKeys. */}}
{{- define "steward.tlsItems" -}}
{{- $keys := merge (dict) (.Values.etcd.tlsKeys | default dict) (dict "ca" "ca.crt" "cert" "tls.crt" "key" "tls.key") }}
{{- $items := list }}
{{- range list "ca" "cert" "key" }}{{ $items = append $items (dict "key" (get $keys .) "path" (print "etcd-" .)) }}{{ end }}
{{- toJson $items }}
{{- end }}

{{/* The keys of the Secret that the configuration can use, without age-identity, as a JSON list. */}}
{{- define "steward.credentials" -}}
{{- $names := list "s3-access-key-id" "s3-secret-access-key" "s3-session-token" "s3-ca" "age-recipients" "notify-urls" }}
{{- $names = concat $names (list "azure-key" "azure-sas-token" "listen-cert" "listen-key" "listen-token" "listen-client-ca") }}
{{- $tls := list "etcd-ca" "etcd-cert" "etcd-key" }}
{{- range concat (list "etcd-password" "ping-url") (ternary $tls list (empty .Values.etcd.tlsSecret)) }}
  {{- $names = concat $names (list . (print . "." $.Values.cluster.name)) }}
{{- end }}
{{- range $name := list "copy-access-key-id" "copy-secret-access-key" "copy-ca" "copy-azure-key" "copy-azure-sas-token" }}
  {{- $names = append $names $name }}
  {{- range $.Values.config.copies }}{{ $names = append $names (print $name "." (.name | default "second")) }}{{ end }}
{{- end }}
{{- if .Values.config.encryption.identity_file }}
  {{- fail "withholdIdentity: remove config.encryption.identity_file, and name the Secret's key age-identity" }}
{{- end }}
{{- range regexFindAll `"/etc/steward/[-._a-zA-Z0-9]+"` (list .Values.config .Values.cluster .Values.env | toJson) -1 }}
  {{- $names = append $names (trimAll `"` . | base) }}
{{- end }}
{{- without (uniq $names) "age-identity" | toJson }}
{{- end }}
