# systemd/container/statefulset.yaml is the chart with these values, as the release etcd. It keeps the names and
# the Secret of earlier releases, so that `kubectl apply` updates their objects.
mode: StatefulSet
configInSecret: true
daemonName: stewardd
etcd: {new: true, auth: true, onePerNode: false}
