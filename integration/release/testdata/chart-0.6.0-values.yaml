# The defaults of the chart of 0.6.0, which `helm upgrade --reuse-values` keeps.
mode: DaemonSet
distribution: kubeadm
image: localhost/etcd-steward:latest
imagePullPolicy: IfNotPresent
imagePullSecrets: []
secret: etcd-steward
withholdIdentity: false
config:
  store: ""
  encryption: {}
cluster:
  name: main
  endpoints: [https://127.0.0.1:2379]
  prune: {without_identity: true}
volume: {}
configInSecret: false
daemonName: ""
etcd:
  onMasters: true
  tlsSecret: ""
  tlsKeys: {ca: ca.crt, cert: tls.crt, key: tls.key}
  hostFiles:
    ca: /etc/kubernetes/pki/etcd/ca.crt
    cert: /etc/kubernetes/pki/etcd/healthcheck-client.crt
    key: /etc/kubernetes/pki/etcd/healthcheck-client.key
  image: gcr.io/etcd-development/etcd:v3.6.6
  replicas: 3
  new: false
  restore: true
  restoreFrom: ""
  auth: false
  clientCertificates: true
  peerTLSSecret: ""
  onePerNode: true
  storage: {size: 8Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 512Mi}
  settings:
    auto-compaction-retention: 1h
cronJob:
  schedule: "0 */6 * * *"
  timeZone: Etc/UTC
  prune: true
port: 7379
monitoring:
  podMonitor: false
  rules: false
  dashboard: false
  labels: {}
resources:
  requests: {cpu: 50m, memory: 128Mi}
nodeSelector: {}
tolerations: []
dnsPolicy: ""
seLinuxOptions: {}
serviceAccountName: ""
env: []
