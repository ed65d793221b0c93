# Three etcd members that heal themselves, and the stewardd that backs them up (docs/operate/pods.md).
#
# It needs the Secret etcd-steward, with steward.yaml and the credentials that the page lists. With notify-urls
# in that Secret, stewardd sends notifications. etcd requires the Secret's etcd-password, and a NetworkPolicy
# closes its peer port. For TLS, use the Helm chart (docs/start/helm.md).
#
# Over an installation without a password, first read docs/reference/upgrading.md.
#
# In the sources, this file is rendered from the chart, with systemd/helm/statefulset-values.yaml.
---
# etcd's peer port asks for no password.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "etcd-peers"
  labels:
    app.kubernetes.io/name: etcd-steward
    app.kubernetes.io/instance: "etcd"
spec:
  podSelector:
    matchLabels: {app: "etcd"}
  policyTypes: [Ingress]
  ingress:
    # The members, and stewardd, which checks this port.
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchExpressions:
              - {key: app, operator: In, values: ["etcd","stewardd"]}
    # All other ports stay open, also a sidecar's. Clients and metrics do not depend on endPort, which some
    # network plugins lack.
    - ports: [{port: 2379}, {port: 2381}, {port: 1, endPort: 2378}, {port: 2382, endPort: 65535}]
---
# A drain waits until all other members are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "etcd"
  labels:
    app.kubernetes.io/name: etcd-steward
    app.kubernetes.io/instance: "etcd"
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: etcd}
---
apiVersion: v1
kind: Service
metadata:
  name: "etcd-members"
  labels:
    app.kubernetes.io/name: etcd-steward
    app.kubernetes.io/instance: "etcd"
spec:
  clusterIP: None
  # A member that waits is not ready, and must still be found.
  publishNotReadyAddresses: true
  selector: {app: etcd}
  ports: [{name: client, port: 2379}, {name: peer, port: 2380}]
---
# For clients, and for stewardd.
apiVersion: v1
kind: Service
metadata:
  name: "etcd"
  labels:
    app.kubernetes.io/name: etcd-steward
    app.kubernetes.io/instance: "etcd"
spec:
  clusterIP: None
  selector: {app: etcd}
  ports: [{name: client, port: 2379}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "etcd"
  labels:
    app.kubernetes.io/name: etcd-steward
    app.kubernetes.io/instance: "etcd"
spec:
  replicas: 3
  serviceName: etcd-members
  # No member is ready before the others have answered it.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: etcd}
  template:
    metadata:
      labels:
        app: etcd
        app.kubernetes.io/instance: etcd
        app.kubernetes.io/name: etcd-steward
    spec:
      automountServiceAccountToken: false
      # The variables of a Service named etcd would look like etcd's settings.
      enableServiceLinks: false
      imagePullSecrets: []
      dnsPolicy: ClusterFirst
      nodeSelector: {}
      tolerations: []
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        # Two members share a node only if no node is without one.
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: etcd}
        # Only a preference, since a node may have no zone.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: etcd}
      initContainers:
        - name: steward
          image: localhost/etcd-steward:latest
          imagePullPolicy: IfNotPresent
          command: [steward, member, start, --copy-to, /steward]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          resources:
            requests:
              cpu: 100m
              memory: 512Mi
          volumeMounts:
            - {name: steward, mountPath: /steward}
            - {name: password, mountPath: /password}
      containers:
        - name: etcd
          image: gcr.io/etcd-development/etcd:v3.6.16
          # Remove --new after the first start.
          command: [/steward/steward, member, start, --new, --restore, --, etcd]
          env:
            - {name: ETCD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: DOMAIN, value: "etcd-members.$(NAMESPACE).svc"}
            - {name: ETCD_DATA_DIR, value: /var/lib/etcd}
            - {name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
            # For the kubelet's probe and for Prometheus, which have no client certificate.
            - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381"}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://$(ETCD_NAME).$(DOMAIN):2380"}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://$(ETCD_NAME).$(DOMAIN):2379"}
            # Every member must know the first one. It learns the others from that one and from the Service.
            - {name: ETCD_INITIAL_CLUSTER, value: "etcd-0=http://etcd-0.$(DOMAIN):2380"}
            - {name: ETCD_AUTO_COMPACTION_RETENTION, value: "1h"}
            - {name: CACHE_DIRECTORY, value: /var/cache/steward}
            - {name: CREDENTIALS_DIRECTORY, value: /etc/steward}
            - {name: STATE_DIRECTORY, value: /steward}
            - {name: STEWARD_STATE, value: /dev/shm/steward}
            - {name: TMPDIR, value: /var/cache/steward}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          resources:
            requests:
              cpu: 100m
              memory: 512Mi
          # The Service leads to no member before authentication is on, also after a restore. The probe does not
          # read steward.yaml, in which a mistake must not keep a sound member from getting ready.
          startupProbe:
            exec:
              command: [/steward/steward, member, enable-auth, --config=/dev/null, --user=root,
                --password-file=/etc/steward/etcd-password, "--endpoints=http://localhost:2379"]
            periodSeconds: 3
            timeoutSeconds: 30
            # A member may wait for any length of time.
            failureThreshold: 2147483647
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
      volumes:
        - {name: steward, emptyDir: {}}
        - name: config
          projected:
            defaultMode: 0400
            sources:
              - secret: {name: "etcd-steward"}
        # Without this key the pod does not start, so it never signs with one that is lost afterwards.
        - name: signing-key
          secret:
            secretName: "etcd-steward"
            items: [{key: signing-key, path: signing-key, mode: 0400}]
        # For commands that a person runs here, since stewardd may lack the age identity.
        - {name: cache, emptyDir: {}}
        # Without this key the pod does not start, since etcd would stay open at the pod's address.
        - name: password
          secret:
            secretName: "etcd-steward"
            items: [{key: etcd-password, path: etcd-password, mode: 0400}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          # Room for the database twice, since old data is kept.
          requests: {storage: 8Gi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "stewardd"
  labels:
    app.kubernetes.io/name: etcd-steward
    app.kubernetes.io/instance: "etcd"
spec:
  replicas: 1
  # The old pod stores its last changes and gives its turn up before the new one starts.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      app: stewardd
  template:
    metadata:
      labels:
        app: stewardd
        app.kubernetes.io/instance: etcd
        app.kubernetes.io/name: etcd-steward
    spec:
      automountServiceAccountToken: false
      # The variables of a Service named etcd would look like etcd's settings.
      enableServiceLinks: false
      imagePullSecrets: []
      # A running backup has 10 s to finish and 25 s to clean up.
      terminationGracePeriodSeconds: 45
      # Backups carry the name of their host.
      hostname: "stewardd"
      dnsPolicy: ClusterFirst
      nodeSelector: {}
      tolerations: []
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      volumes:
        - name: config
          projected:
            defaultMode: 0400
            sources:
              - secret: {name: "etcd-steward"}
        # Without this key the pod does not start, so it never signs with one that is lost afterwards.
        - name: signing-key
          secret:
            secretName: "etcd-steward"
            items: [{key: signing-key, path: signing-key, mode: 0400}]
        - name: cache
          emptyDir: {}
        - name: state
          emptyDir: {}
      containers:
        - name: stewardd
          # The kubelet's probes and Prometheus (/metrics) ask at the pod's address.
          command: [stewardd, "--listen=:7379"]
          image: localhost/etcd-steward:latest
          imagePullPolicy: IfNotPresent
          env:
            - {name: CACHE_DIRECTORY, value: /var/cache/steward}
            - {name: CREDENTIALS_DIRECTORY, value: /etc/steward}
            - {name: STATE_DIRECTORY, value: /var/lib/steward}
            - {name: STEWARD_STATE, value: /dev/shm/steward}
            - {name: TMPDIR, value: /var/cache/steward}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 50m
              memory: 128Mi
          volumeMounts:
            - {name: config, mountPath: /etc/steward, readOnly: true}
            - {name: state, mountPath: /var/lib/steward}
            - {name: signing-key, mountPath: /var/lib/steward/signing-key, subPath: signing-key, readOnly: true}
            - {name: cache, mountPath: /var/cache/steward}
          ports: [{name: http, containerPort: 7379}]
          livenessProbe:
            httpGet: {port: http, path: /healthz}
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 4
          # Ready means that there is a recent backup.
          readinessProbe:
            httpGet: {port: http, path: /readyz}
            timeoutSeconds: 10
