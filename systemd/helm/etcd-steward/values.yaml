# docs/start/helm.md explains the installation.

# DaemonSet runs stewardd on the masters: snapshots, the change log and health checks. Deployment runs it for an
# etcd behind a Service, with etcd.onMasters off. CronJob only takes snapshots.
mode: DaemonSet

# As `make image` builds it.
image: localhost/etcd-steward:latest
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Your Secret with signing-key, s3-access-key-id and s3-secret-access-key. It can have any other credential,
# such as s3-ca or notify-urls.
secret: etcd-steward

# steward.yaml without its clusters, and its one cluster (docs/reference/configuration.md).
config:
  store: ""
  encryption: {}
cluster:
  name: main
  endpoints: [https://127.0.0.1:2379]
  prune: {without_identity: true}

etcd:
  # Run on the masters, in their network. Turn it off for an etcd behind a Service.
  onMasters: true
  # Your Secret with ca.crt, tls.crt and tls.key. Without one, a pod on a master reads hostFiles, as root.
  tlsSecret: ""
  hostFiles:
    ca: /etc/kubernetes/pki/etcd/ca.crt
    cert: /etc/kubernetes/pki/etcd/healthcheck-client.crt
    key: /etc/kubernetes/pki/etcd/healthcheck-client.key

# Only for mode CronJob. stewardd follows cluster.snapshot.schedule.
cronJob:
  schedule: "0 */6 * * *"
  timeZone: Etc/UTC
  # Read each backup back, then prune. The S3 keys need the roles backup, restore and janitor for that.
  prune: true

# Of stewardd's status page and metrics. Two releases on the same masters need two ports.
port: 7379

# These need stewardd, and the first two the Prometheus operator.
monitoring:
  # Also serves the metrics on the masters' addresses, without authentication.
  podMonitor: false
  rules: false
  # A ConfigMap for Grafana's sidecar.
  dashboard: false
  # By which your Prometheus selects monitors and rules.
  labels: {}

# No memory limit: a deep verification needs room for an etcd.
resources:
  requests: {cpu: 50m, memory: 128Mi}
# On the masters, these default to the label and the taint of control planes. The DaemonSet tolerates all.
nodeSelector: {}
tolerations: []
# On the masters, the default is their own resolver, or the cluster's if the values name a host in .svc.
dnsPolicy: ""
# The default is the type spc_t for a pod that uses files of its master.
seLinuxOptions: {}
# For an identity that the cloud gives to pods. Its token for the API server is never mounted.
serviceAccountName: ""
# Such as HTTPS_PROXY.
env: []
