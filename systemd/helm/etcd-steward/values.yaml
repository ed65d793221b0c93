# docs/start/helm.md explains the installation.

# DaemonSet runs stewardd on the masters: snapshots, the change log and health checks. Deployment runs it for an
# etcd behind a Service, with etcd.onMasters off. CronJob only takes snapshots. StatefulSet runs etcd itself, with
# members that heal, and a stewardd beside them.
mode: DaemonSet
# kubeadm, k3s, rke2 or k0s. It chooses the masters' label, and the paths of etcd's certificates on them.
distribution: kubeadm

# Objects have the release's name, also in a dependency. With nameOverride they are named RELEASE-NAME, unless
# the release's name contains NAME, and fullnameOverride is the whole name. The result replaces the release's
# name in the label app.kubernetes.io/instance too, and nameOverride is app.kubernetes.io/name. Choose before
# the first installation: under another name, the members get new volumes.
nameOverride: ""
fullnameOverride: ""
# A parent chart's condition can use the key `enabled`. It has no default, which would overrule the parent's
# tags. Of `global`, only imagePullSecrets has an effect: pods get those too. Its imageRegistry and
# storageClass do not apply, so set image, etcd.image and etcd.storage.className.

# As `make image` builds it.
image: localhost/etcd-steward:latest
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Your Secret with signing-key, and s3-access-key-id and s3-secret-access-key, or azure-key or azure-sas-token.
# It can have any other credential, such as s3-ca or notify-urls.
secret: etcd-steward
# Give stewardd and the CronJob only the Secret's credentials other than age-identity. Members keep all of it.
withholdIdentity: false

# steward.yaml without its clusters, and its one cluster (docs/reference/configuration.md).
config:
  store: ""
  encryption: {}
cluster:
  name: main
  endpoints: [https://127.0.0.1:2379]
  prune: {without_identity: true}

# Mounted at /store in every pod, for config.store or a copy. One of persistentVolumeClaim: {claimName},
# nfs: {server, path} and hostPath: {path}. It needs hard links and locks, and all pods must see the same files.
volume: {}

# Only for mode StatefulSet: the Secret has a steward.yaml, which replaces config and cluster. It needs the
# endpoint, heal.promote, and with etcd.auth the username root.
configInSecret: false
# Only for mode StatefulSet: the name of stewardd's Deployment, by default RELEASE-stewardd.
daemonName: ""

etcd:
  # Run on the masters, in their network. Turn it off for an etcd behind a Service.
  onMasters: true
  # Your Secret with ca.crt, tls.crt and tls.key. Without one, a pod on a master reads hostFiles, as root.
  # In mode StatefulSet it is the members' certificate too, and turns TLS on for clients and peers.
  tlsSecret: ""
  tlsKeys: {ca: ca.crt, cert: tls.crt, key: tls.key}
  # distribution replaces each path that you leave as it is.
  hostFiles:
    ca: /etc/kubernetes/pki/etcd/ca.crt
    cert: /etc/kubernetes/pki/etcd/healthcheck-client.crt
    key: /etc/kubernetes/pki/etcd/healthcheck-client.key

  # The rest is only for mode StatefulSet, which ignores onMasters and hostFiles.
  # etcd 3.5.11 or later, with `etcd` in its PATH.
  image: gcr.io/etcd-development/etcd:v3.6.16
  replicas: 3
  # Begin an empty cluster if all members and the store are empty. Set it only for the first installation.
  new: false
  # Restore the newest point if all members are empty. The Secret needs age-identity.
  restore: true
  # Another installation's store. If all members and config.store are empty, begin as a copy of its newest point.
  restoreFrom: ""
  # Choose at least one: auth, tlsSecret with clientCertificates, or openToEveryPod.
  # Turn etcd's authentication on. The Secret's etcd-password is that of the user root. Without client
  # certificates, a NetworkPolicy limits the peer port to the release's pods.
  auth: false
  # With tlsSecret, admit only clients that have a certificate from its CA.
  clientCertificates: true
  # Accept that every pod can read and write all keys. It does not turn the two others off.
  openToEveryPod: false
  # Leave the chart's NetworkPolicy out, because yours limits the peer port. Policies add up, so the chart's
  # would admit every client that yours keeps out.
  ownNetworkPolicy: false
  # A Secret like tlsSecret for the peer port, whose certificate needs the two names of RELEASE-members. With
  # another CA, no client's certificate opens that port.
  peerTLSSecret: ""
  # Never put two members on one node. If it is off, they are spread as evenly as the nodes allow.
  onePerNode: true
  # A volume needs room for the database twice. Kubernetes refuses to change these later.
  storage: {size: 8Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 512Mi}
  # Further flags of etcd, without their dashes, such as quota-backend-bytes.
  settings:
    auto-compaction-retention: 1h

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
  # Also serves the metrics on the masters' addresses, without authentication. In mode StatefulSet it covers
  # etcd's own too, which each member serves on port 2381, without TLS.
  podMonitor: false
  rules: false
  # A ConfigMap for Grafana's sidecar.
  dashboard: false
  # By which your Prometheus selects monitors and rules.
  labels: {}

# Of stewardd, or the job. No memory limit: a deep verification needs room for an etcd.
resources:
  requests: {cpu: 50m, memory: 128Mi}

# The rest applies to all pods, the members included.
# On the masters, these replace the choice of masters by their label, and the tolerance of their usual taints.
# By default, the DaemonSet tolerates all taints.
nodeSelector: {}
tolerations: []
# Added to the choice of masters, and to etcd.onePerNode. A rule against the members' nodes keeps stewardd off
# too.
affinity: {}
# On the masters, the default is system-cluster-critical.
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# Merged into the chart's settings: user, group and fsGroup 65532, or root for a pod that uses files of its
# master. An empty string removes a setting; Helm can drop a null before the chart sees it. OpenShift assigns
# its own IDs with {runAsUser: "", runAsGroup: "", fsGroup: ""}.
podSecurityContext: {}
# On the masters, the default is their own resolver, which works without the cluster. If the values name a
# host in .svc, it is the cluster's. A Service's short name needs ClusterFirstWithHostNet.
dnsPolicy: ""
# The default is the type spc_t for a pod that uses files of its master.
seLinuxOptions: {}
# For an identity that the cloud gives to pods. Its token for the API server is never mounted. With
# config.azure.identity: workload, the default is an account that the chart creates, with the release's name.
serviceAccountName: ""
# Such as HTTPS_PROXY. Members get these too, and then need NO_PROXY=.svc.
env: []
