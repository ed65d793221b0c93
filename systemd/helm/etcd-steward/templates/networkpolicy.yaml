{{- if include "steward.etcd.hasPolicy" . }}
{{- $name := include "steward.fullname" . -}}
# etcd's peer port asks for no password.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "steward.metadataOf" (list . (print $name "-peers")) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {app: {{ quote $name }}}
  policyTypes: [Ingress]
  ingress:
    # The members, and stewardd, which checks this port.
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchExpressions:
              - {key: app, operator: In, values: {{ list $name (include "steward.name" .) | toJson }}}
    # All other ports stay open, also a sidecar's. Clients and metrics do not depend on endPort, which some
    # network plugins lack.
    - ports: [{port: 2379}, {port: 2381}, {port: 1, endPort: 2378}, {port: 2382, endPort: 65535}]
{{- end }}
