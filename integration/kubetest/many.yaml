# The templates of Many. NNNNNNNN is the number of an object, SSSSS of its namespace, EEEEEE of the edition.
apiVersion: v1
kind: Pod
metadata:
  name: web-NNNNNNNN
  generateName: web-
  namespace: team-SSSSS
  uid: NNNNNNNN-7c1e-4b0a-9d55-3f1a2b4c6d8e
  creationTimestamp: &time "2026-01-02T03:04:05Z"
  labels: {app: web, pod-template-hash: 6d4cf56db6}
  ownerReferences:
  - {apiVersion: apps/v1, kind: ReplicaSet, name: web-6d4cf56db6, controller: true, blockOwnerDeletion: true,
     uid: 000SSSSS-0a9f-4c3d-8e21-5b7c9d1e3f40}
  managedFields:
  - manager: kube-controller-manager
    operation: Update
    apiVersion: v1
    time: *time
    fieldsType: FieldsV1
    fieldsV1:
      f:metadata:
        f:generateName: {}
        f:labels: {.: {}, f:app: {}, f:pod-template-hash: {}}
        f:ownerReferences: {.: {}, 'k:{"uid":"000SSSSS-0a9f-4c3d-8e21-5b7c9d1e3f40"}': {}}
      f:spec:
        f:containers:
          k:{"name":"web"}: {.: {}, f:image: {}, f:imagePullPolicy: {}, f:name: {},
            f:resources: {.: {}, f:requests: {.: {}, f:cpu: {}, f:memory: {}}},
            f:terminationMessagePath: {}, f:terminationMessagePolicy: {}}
        f:dnsPolicy: {}
        f:restartPolicy: {}
        f:schedulerName: {}
        f:terminationGracePeriodSeconds: {}
  - manager: kubelet
    operation: Update
    apiVersion: v1
    time: *time
    subresource: status
    fieldsType: FieldsV1
    fieldsV1:
      f:status:
        f:conditions:
          k:{"type":"ContainersReady"}: &condition
            {.: {}, f:lastProbeTime: {}, f:lastTransitionTime: {}, f:status: {}, f:type: {}}
          k:{"type":"Initialized"}: *condition
          k:{"type":"PodReadyToStartContainers"}: *condition
          k:{"type":"Ready"}: *condition
        f:containerStatuses: {}
        f:hostIP: {}
        f:phase: {}
        f:podIP: {}
        f:startTime: {}
spec:
  containers:
  - name: web
    image: example.com/web:EEEEEE
    imagePullPolicy: IfNotPresent
    resources: {requests: {cpu: 100m, memory: 128Mi}}
    terminationMessagePath: /dev/termination-log
    terminationMessagePolicy: File
    volumeMounts:
    - {name: kube-api-access, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
  dnsPolicy: ClusterFirst
  nodeName: node-SSSSS
  restartPolicy: Always
  schedulerName: default-scheduler
  serviceAccountName: default
  terminationGracePeriodSeconds: 30
  tolerations:
  - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 300}
  - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 300}
  volumes:
  - name: kube-api-access
    projected:
      sources:
      - serviceAccountToken: {expirationSeconds: 3607, path: token}
      - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
      - downwardAPI: {items: [{path: namespace, fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}]}
status:
  phase: Running
  hostIP: 192.0.2.10
  podIP: 10.244.1.7
  startTime: *time
  conditions:
  - {type: PodReadyToStartContainers, status: "True", lastTransitionTime: *time}
  - {type: Initialized, status: "True", lastTransitionTime: *time}
  - {type: Ready, status: "True", lastTransitionTime: *time}
  - {type: ContainersReady, status: "True", lastTransitionTime: *time}
  - {type: PodScheduled, status: "True", lastTransitionTime: *time}
  containerStatuses:
  - {name: web, ready: true, started: true, image: example.com/web, state: {running: {startedAt: *time}},
     containerID: "containerd://NNNNNNNN9c1185a5c5e9fc54612808977ee8f548b2258d31a1b2c3d4e5f60718"}
---
apiVersion: v1
kind: Event
metadata:
  name: web-NNNNNNNN.18a2b3c4d5e6f708
  namespace: team-SSSSS
  uid: NNNNNNNN-7c1e-4b0a-9d55-3f1a2b4c6d8e
  creationTimestamp: &time "2026-01-02T03:04:05Z"
  managedFields:
  - {manager: kubelet, operation: Update, apiVersion: v1, time: *time, fieldsType: FieldsV1,
     fieldsV1: {f:count: {}, f:firstTimestamp: {}, f:involvedObject: {}, f:lastTimestamp: {}, f:message: {},
       f:reason: {}, f:source: {f:component: {}, f:host: {}}, f:type: {}}}
involvedObject: {apiVersion: v1, kind: Pod, namespace: team-SSSSS, name: web-NNNNNNNN}
type: Normal
reason: Pulled
message: Container image "example.com/web:EEEEEE" already present on machine
source: {component: kubelet, host: node-SSSSS}
count: 1
firstTimestamp: *time
lastTimestamp: *time
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web-NNNNNNNN
  namespace: team-SSSSS
  uid: NNNNNNNN-7c1e-4b0a-9d55-3f1a2b4c6d8e
  generation: 1
  creationTimestamp: &time "2026-01-02T03:04:05Z"
  labels: &labels {app: web}
  annotations: {deployment.kubernetes.io/revision: "1"}
  managedFields:
  - {manager: helm, operation: Update, apiVersion: apps/v1, time: *time, fieldsType: FieldsV1,
     fieldsV1: {f:metadata: &owned {f:labels: {.: {}, f:app: {}}}, f:spec: {f:replicas: {}, f:selector: {},
       f:strategy: {f:rollingUpdate: {.: {}, f:maxSurge: {}, f:maxUnavailable: {}}, f:type: {}},
       f:template: {f:metadata: *owned, f:spec: {f:containers: {'k:{"name":"web"}': {.: {}, f:image: {},
         f:name: {}, f:resources: {.: {}, f:requests: {.: {}, f:cpu: {}, f:memory: {}}}}}}}}}}
  - {manager: kube-controller-manager, operation: Update, apiVersion: apps/v1, time: *time,
     subresource: status, fieldsType: FieldsV1,
     fieldsV1: {f:status: {f:availableReplicas: {}, f:observedGeneration: {}, f:readyReplicas: {},
       f:replicas: {}, f:updatedReplicas: {}, f:conditions: {.: {},
         'k:{"type":"Available"}': &condition {.: {}, f:lastTransitionTime: {}, f:lastUpdateTime: {},
           f:message: {}, f:reason: {}, f:status: {}, f:type: {}},
         'k:{"type":"Progressing"}': *condition}}}}
spec:
  replicas: 5
  selector: {matchLabels: *labels}
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 25%, maxUnavailable: 25%}}
  template:
    metadata: {labels: *labels}
    spec:
      containers:
      - {name: web, image: "example.com/web:EEEEEE", resources: {requests: {cpu: 100m, memory: 128Mi}}}
status:
  observedGeneration: 1
  replicas: 5
  updatedReplicas: 5
  readyReplicas: 5
  availableReplicas: 5
  conditions:
  - {type: Available, status: "True", reason: MinimumReplicasAvailable, lastTransitionTime: *time,
     message: Deployment has minimum availability.}
  - {type: Progressing, status: "True", reason: NewReplicaSetAvailable, lastTransitionTime: *time,
     message: ReplicaSet "web-6d4cf56db6" has successfully progressed.}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: settings-NNNNNNNN
  namespace: team-SSSSS
  uid: NNNNNNNN-7c1e-4b0a-9d55-3f1a2b4c6d8e
  creationTimestamp: &time "2026-01-02T03:04:05Z"
  managedFields:
  - {manager: helm, operation: Update, apiVersion: v1, time: *time, fieldsType: FieldsV1,
     fieldsV1: {f:data: {.: {}, f:release: {}, f:web.conf: {}}}}
data:
  release: EEEEEE
  web.conf: |
    listen 8080
    upstream http://api.team-SSSSS.svc.cluster.local:9000
    database postgres://db.team-SSSSS.svc.cluster.local:5432/shop?sslmode=verify-full
---
apiVersion: v1
kind: Secret
metadata:
  name: password-NNNNNNNN
  namespace: team-SSSSS
  uid: NNNNNNNN-7c1e-4b0a-9d55-3f1a2b4c6d8e
  creationTimestamp: &time "2026-01-02T03:04:05Z"
  managedFields:
  - {manager: helm, operation: Update, apiVersion: v1, time: *time, fieldsType: FieldsV1,
     fieldsV1: {f:data: {.: {}, f:password: {}}, f:type: {}}}
type: Opaque
data: {password: RUVFRUVF} # the edition
