# Objects that look unfinished and are not. None of them may raise an alarm.
apiVersion: apps/v1
kind: Deployment
metadata: {name: paused}
spec:
  paused: true
  selector: {matchLabels: {app: paused}}
  template: {metadata: {labels: {app: paused}}, spec: {containers: [{name: c, image: web}]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: windows}
spec:
  selector: {matchLabels: {app: windows}}
  template:
    metadata: {labels: {app: windows}}
    spec: {nodeSelector: {kubernetes.io/os: windows}, containers: [{name: c, image: agent}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: completed}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: work}]}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: suspended}
spec: {suspend: true, template: {spec: {restartPolicy: Never, containers: [{name: c, image: work}]}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: running}
spec:
  template:
    metadata: {labels: {lab/endless: "true"}}
    spec: {restartPolicy: Never, containers: [{name: c, image: work}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: tick}
spec:
  schedule: "* * * * *"
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: work}]}}}}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: late}
provisioner: example.com/disks
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: unused}
spec: {storageClassName: late, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: never-fitted}
spec: {nodeSelector: {gpu: huge}, containers: [{name: c, image: work}]}
---
apiVersion: v1
kind: Secret
metadata: {name: token, annotations: {kubernetes.io/service-account.name: default}}
type: kubernetes.io/service-account-token
---
apiVersion: v1
kind: ReplicationController
metadata: {name: guarded}
spec: {template: {metadata: {labels: {app: guarded}}, spec: {containers: [{name: c, image: web}]}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: databases.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Database, plural: databases}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
