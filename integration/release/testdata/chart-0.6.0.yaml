# What the chart of 0.6.0 has rendered as the release shop: the same alone, as a dependency and under an alias.
# It needed no openToEveryPod.
- values: >-
    {config: {store: 's3://backups/prod', encryption: {none: true}},
    monitoring: {podMonitor: true, rules: true, dashboard: true}}
  objects:
    ConfigMap/shop: {}
    ConfigMap/shop-dashboard: {}
    DaemonSet/shop:
      selector:
        matchLabels: {app.kubernetes.io/instance: shop, app.kubernetes.io/name: etcd-steward}
    PodMonitor/shop:
      selector:
        matchLabels: {app.kubernetes.io/instance: shop, app.kubernetes.io/name: etcd-steward}
    PrometheusRule/shop: {}
- values: >-
    {config: {store: 's3://backups/prod', encryption: {none: true}}, mode: CronJob}
  objects:
    ConfigMap/shop: {}
    CronJob/shop: {}
- values: >-
    {config: {store: 's3://backups/prod', encryption: {none: true}}, mode: Deployment,
    etcd: {onMasters: false}, cluster: {endpoints: ['https://etcd.db.svc:2379']}}
  objects:
    ConfigMap/shop: {}
    Deployment/shop:
      selector:
        matchLabels: {app.kubernetes.io/instance: shop, app.kubernetes.io/name: etcd-steward}
- values: >-
    {mode: StatefulSet, configInSecret: true, daemonName: stewardd,
    etcd: {onePerNode: false, openToEveryPod: true}}
  objects:
    Deployment/stewardd:
      selector:
        matchLabels: {app: stewardd}
    PodDisruptionBudget/shop:
      selector:
        matchLabels: {app: shop}
    Service/shop:
      selector: {app: shop}
    Service/shop-members:
      selector: {app: shop}
    StatefulSet/shop:
      selector:
        matchLabels: {app: shop}
      serviceName: shop-members
      volumeClaimTemplates:
      - metadata: {name: data}
        spec:
          accessModes: [ReadWriteOnce]
          resources:
            requests: {storage: 8Gi}
- values: >-
    {mode: StatefulSet, withholdIdentity: true, monitoring: {podMonitor: true},
    etcd: {tlsSecret: tls, auth: true, storage: {size: 20Gi, className: ssd}},
    config: {store: 'az://backups', encryption: {none: true},
    azure: {account: backups, identity: workload, client_id: a1}}}
  objects:
    ConfigMap/shop: {}
    Deployment/shop-stewardd:
      selector:
        matchLabels: {app: shop-stewardd}
    PodDisruptionBudget/shop:
      selector:
        matchLabels: {app: shop}
    PodMonitor/shop:
      selector:
        matchLabels: {app.kubernetes.io/instance: shop, app.kubernetes.io/name: etcd-steward}
    Service/shop:
      selector: {app: shop}
    Service/shop-members:
      selector: {app: shop}
    ServiceAccount/shop: {}
    StatefulSet/shop:
      selector:
        matchLabels: {app: shop}
      serviceName: shop-members
      volumeClaimTemplates:
      - metadata: {name: data}
        spec:
          accessModes: [ReadWriteOnce]
          resources:
            requests: {storage: 20Gi}
          storageClassName: ssd
