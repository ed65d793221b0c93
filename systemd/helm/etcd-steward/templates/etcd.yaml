{{- $etcd := .Values.etcd }}
{{- if ne .Values.mode "StatefulSet" }}
  {{- range list "new" "restoreFrom" "auth" "peerTLSSecret" "openToEveryPod" "ownNetworkPolicy" }}
    {{- if get $etcd . }}{{ fail (printf "etcd.%s needs mode StatefulSet" .) }}{{ end }}
  {{- end }}
{{- else }}
{{- include "steward.etcd.check" . }}
{{- include "steward.etcd.checkAccess" . }}
{{- $hasOnlyPassword := eq (include "steward.etcd.credential" .) "password" }}
{{- $name := include "steward.fullname" . }}
{{- $members := printf "{app: %s}" (toYaml $name) -}}
apiVersion: v1
kind: Service
metadata: {{- include "steward.metadataOf" (list . (print $name "-members")) | nindent 2 }}
spec:
  clusterIP: None
  # A member that waits is not ready, and must still be found.
  publishNotReadyAddresses: true
  selector: {{ $members }}
  ports: [{name: client, port: 2379}, {name: peer, port: 2380}]
---
# For clients, and for stewardd.
apiVersion: v1
kind: Service
metadata: {{- include "steward.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  selector: {{ $members }}
  ports: [{name: client, port: 2379}]
---
# A drain waits until all other members are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "steward.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $members }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "steward.metadata" . | nindent 2 }}
spec:
  replicas: {{ $etcd.replicas }}
  serviceName: {{ $name }}-members
  # No member is ready before the others have answered it.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ $members }}
  template:
    metadata: {{- include "steward.podMetadata" (list . (dict "app" $name) dict) | nindent 6 }}
    spec:
      {{- include "steward.account" . | nindent 6 }}
      {{- include "steward.offMasters" . | nindent 6 }}
      {{- include "steward.podSecurity" (list . false) | nindent 6 }}
      {{- $affinity := .Values.affinity | default dict | deepCopy }}
      {{- if $etcd.onePerNode }}
        {{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
        {{- $apart := $affinity.podAntiAffinity | default dict }}
        {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (dict "app" $name)) }}
        {{- $_ := set $affinity "podAntiAffinity" (set $apart $required (append (get $apart $required | default list) $term)) }}
      {{- end }}
      {{- with $affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- if not $etcd.onePerNode }}
        # Two members share a node only if no node is without one.
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{ $members }}
        {{- end }}
        # Only a preference, since a node may have no zone.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ $members }}
      initContainers:
        - name: steward
          image: {{ toYaml .Values.image }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          command: [steward, member, start, --copy-to, /steward]
          {{- include "steward.confined" . | nindent 10 }}
          resources: {{- toYaml $etcd.resources | nindent 12 }}
          volumeMounts:
            - {name: steward, mountPath: /steward}
            {{- if $hasOnlyPassword }}
            - {name: password, mountPath: /password}
            {{- end }}
      containers:
        - name: etcd
          image: {{ toYaml $etcd.image }}
          {{- if $etcd.new }}
          # Remove --new after the first start.
          {{- end }}
          command: [/steward/steward, member, start,
            {{- if $etcd.new }} --new,{{ end }}
            {{- if $etcd.restore }} --restore,{{ end }}
            {{- with $etcd.restoreFrom }} --restore-from, {{ quote . }},{{ end }} --, etcd]
          env:
            {{- $own := include "steward.etcd.env" . }}
            {{- $own | nindent 12 }}
            {{- range $flag, $value := $etcd.settings }}
              {{- $variable := include "steward.etcd.variable" $flag }}
              {{- if or (contains (printf "name: %s," $variable) $own) (eq $flag "config-file") }}
                {{- fail (printf "etcd.settings.%s would replace what the chart sets" $flag) }}
              {{- end }}
              {{- /* Helm would print a large number with an exponent. */}}
            - {name: {{ $variable }}, value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}}
            {{- end }}
            {{- include "steward.env" (list . "/steward") | nindent 12 }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          {{- include "steward.confined" . | nindent 10 }}
          resources: {{- toYaml $etcd.resources | nindent 12 }}
          {{- if $etcd.auth }}
          # The Service leads to no member before authentication is on, also after a restore. The probe does not
          # read steward.yaml, in which a mistake must not keep a sound member from getting ready.
          startupProbe:
            exec:
              command: [/steward/steward, member, enable-auth, --config=/dev/null, --user=root,
                --password-file=/etc/steward/etcd-password, "--endpoints={{ include "steward.etcd.scheme" . }}://localhost:2379"]
            periodSeconds: 3
            timeoutSeconds: 30
            # A member may wait for any length of time.
            failureThreshold: 2147483647
          {{- end }}
          # No liveness probe: it would end a member that waits, or restores.
          readinessProbe:
            httpGet: {port: metrics, path: /readyz}
            periodSeconds: 5
            timeoutSeconds: 3
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            - {name: steward, mountPath: /steward}
            - {name: cache, mountPath: /var/cache/steward}
            - {name: config, mountPath: /etc/steward, readOnly: true}
            # With stewardd's key, it trusts the backups, and stewardd trusts its record of a restore.
            - {name: signing-key, mountPath: /steward/signing-key, subPath: signing-key, readOnly: true}
            {{- if .Values.volume }}
            - {name: store, mountPath: /store}
            {{- end }}
            {{- if $etcd.peerTLSSecret }}
            - {name: peer, mountPath: /etc/etcd-peer, readOnly: true}
            {{- end }}
      volumes:
        - {name: steward, emptyDir: {}}
        {{- include "steward.secretVolumes" (list . true) | nindent 8 }}
        # For commands that a person runs here, since stewardd may lack the age identity.
        - {name: cache, emptyDir: {}}
        {{- if $hasOnlyPassword }}
        # Without this key the pod does not start, since etcd would stay open at the pod's address.
        - name: password
          secret:
            secretName: {{ quote .Values.secret }}
            items: [{key: etcd-password, path: etcd-password, mode: 0400}]
        {{- end }}
        {{- if .Values.volume }}{{ include "steward.storeVolume" . | nindent 8 }}{{ end }}
        {{- if $etcd.peerTLSSecret }}
        - name: peer
          secret:
            secretName: {{ quote $etcd.peerTLSSecret }}
            defaultMode: 0400
            items: {{ include "steward.tlsItems" . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $etcd.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          # Room for the database twice, since old data is kept.
          requests: {storage: {{ toYaml $etcd.storage.size }}}
{{- end }}
