# Faults that appear after the restore.
apiVersion: apps/v1
kind: Deployment
metadata: {name: picky}
spec:
  selector: {matchLabels: {app: picky}}
  template:
    metadata: {labels: {app: picky}}
    spec: {nodeSelector: {disk: fast}, containers: [{name: c, image: web}]}
---
apiVersion: v1
kind: Node
metadata: {name: old-name}
spec: {unschedulable: true}
status: {nodeInfo: {systemUUID: uuid-node-0}, conditions: [{type: Ready, status: "True"}]}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: old-name, namespace: kube-node-lease}
spec: {holderIdentity: old-name, leaseDurationSeconds: 15}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: local}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  local: {path: /data}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [scrapped]}]}]
---
apiVersion: storage.k8s.io/v1
kind: VolumeAttachment
metadata: {name: dangling}
spec: {attacher: disks.example.com, nodeName: scrapped, source: {persistentVolumeName: local}}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.gone.example.com}
spec:
  group: gone.example.com
  version: v1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {namespace: default, name: gone}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: never-hit}
webhooks:
  - name: never-hit.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: default, name: gone}}
    rules: [{apiGroups: [networking.k8s.io], apiVersions: [v1], operations: [CREATE], resources: [ingresses]}]
---
apiVersion: example.com/v1
kind: Database
metadata: {name: orders}
status: {conditions: [{type: Ready, status: "False", reason: NoQuorum}]}
---
apiVersion: v1
kind: Namespace
metadata: {name: stuck}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: held, namespace: stuck, finalizers: [example.com/hold]}
