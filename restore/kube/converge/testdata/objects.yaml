# Each object has the state and component that it must get, and a text that its finding must contain.
test: {name: "scale not seen", want: waiting controller-manager, about: "generation 2, observedGeneration 1"}
apiVersion: v1
kind: ReplicationController
metadata: {generation: 2}
status: {observedGeneration: 1, replicas: 1, readyReplicas: 1}
---
test: {name: "never seen", want: waiting controller-manager}
apiVersion: v1
kind: ReplicationController
metadata: {generation: 1}
spec: {replicas: 0}
---
test: {name: "none ready", want: waiting workload, about: "5 wanted, 5 created, 0 ready"}
apiVersion: v1
kind: ReplicationController
spec: {replicas: 5}
status: {replicas: 5}
---
test: {name: "too many", want: waiting controller-manager}
apiVersion: v1
kind: ReplicationController
spec: {replicas: 3}
status: {replicas: 5, readyReplicas: 5}
---
test: {name: "all ready", want: ok}
apiVersion: v1
kind: ReplicationController
status: {replicas: 1, readyReplicas: 1}
---
test: {name: "webhook gone", want: failed webhook, about: "webhook a.io does not answer"}
apiVersion: v1
kind: ReplicationController
status:
  conditions:
    - {type: ReplicaFailure, status: "True", message: 'failed calling webhook "a.io": EOF'}
---
test: {name: "over quota", want: failed workload, about: "exceeded quota"}
apiVersion: apps/v1
kind: Deployment
status:
  conditions:
    - {type: ReplicaFailure, status: "True", message: 'exceeded quota'}
---
test: {name: "in mid-rollout", want: waiting controller-manager}
apiVersion: apps/v1
kind: Deployment
status: {replicas: 2, readyReplicas: 1, updatedReplicas: 1}
---
test: {name: "paused in mid-rollout", want: ok}
apiVersion: apps/v1
kind: Deployment
spec: {paused: true}
status: {replicas: 2, readyReplicas: 1}
---
test: {name: "paused and down", want: waiting workload}
apiVersion: apps/v1
kind: Deployment
spec: {paused: true}
status: {replicas: 1}
---
test: {name: "past its deadline", want: failed workload}
apiVersion: apps/v1
kind: Deployment
status:
  conditions:
    - {type: Progressing, status: "False", reason: ProgressDeadlineExceeded}
---
test: {name: "all nodes lost", want: waiting kubelet, about: "kubectl get nodes"}
apiVersion: apps/v1
kind: DaemonSet
metadata: {generation: 1}
status: {observedGeneration: 1, desiredNumberScheduled: 0, numberMisscheduled: 3}
---
test: {name: "for other hardware", want: ok}
apiVersion: apps/v1
kind: DaemonSet
metadata: {generation: 1}
status: {observedGeneration: 1, desiredNumberScheduled: 0}
---
test: {name: "OnDelete with old pods", want: ok}
apiVersion: apps/v1
kind: DaemonSet
spec: {updateStrategy: {type: OnDelete}}
status: {desiredNumberScheduled: 1, currentNumberScheduled: 1, numberReady: 1}
---
test: {name: "OnDelete and down", want: waiting workload}
apiVersion: apps/v1
kind: StatefulSet
spec: {replicas: 3, updateStrategy: {type: OnDelete}}
status: {replicas: 3}
---
test: {name: "OnDelete with old pods", want: ok}
apiVersion: apps/v1
kind: StatefulSet
spec: {updateStrategy: {type: OnDelete}}
status: {replicas: 1, readyReplicas: 1}
---
test: {name: "running", want: ok}
apiVersion: batch/v1
kind: Job
status: {startTime: "2026-01-01T00:00:00Z", active: 1}
---
test: {name: "suspended", want: ok}
apiVersion: batch/v1
kind: Job
spec: {suspend: true}
---
test: {name: "without pods", want: waiting controller-manager}
apiVersion: batch/v1
kind: Job
status: {startTime: "2026-01-01T00:00:00Z"}
---
test: {name: "failed", want: failed workload}
apiVersion: batch/v1
kind: Job
status:
  conditions:
    - {type: Failed, status: "True"}
---
test: {name: "completed", want: ok}
apiVersion: v1
kind: Pod
spec: {nodeName: n1}
status: {phase: Succeeded}
---
test: {name: "evicted and replaced", want: ok}
apiVersion: v1
kind: Pod
metadata: {ownerReferences: [{controller: true}]}
status: {phase: Failed}
---
test: {name: "failed alone", want: failed workload}
apiVersion: v1
kind: Pod
status: {phase: Failed}
---
test: {name: "scheduler absent", want: waiting scheduler, about: "no conditions"}
apiVersion: v1
kind: Pod
status: {phase: Pending}
---
test: {name: "scheduler unable", want: failed scheduler, about: "0/2 nodes"}
apiVersion: v1
kind: Pod
status:
  conditions:
    - {type: PodScheduled, status: "False", reason: Unschedulable, message: '0/2 nodes are available'}
---
test: {name: "gated", want: ok}
apiVersion: v1
kind: Pod
spec: {schedulingGates: [{name: queue}]}
---
test: {name: "not started", want: waiting kubelet, about: "n1"}
apiVersion: v1
kind: Pod
spec: {nodeName: n1}
status: {phase: Pending}
---
test: {name: "marked by the node controller", want: waiting kubelet}
apiVersion: v1
kind: Pod
spec: {nodeName: n1}
status:
  phase: Running
  conditions:
    - {type: Ready, status: "False"}
    - {type: ContainersReady, status: "True"}
---
test: {name: "crashing", want: failed workload, about: "-c c --previous"}
apiVersion: v1
kind: Pod
spec: {nodeName: n1}
status: {containerStatuses: [{name: c, state: {waiting: {reason: CrashLoopBackOff}}}]}
---
test: {name: "no image", want: failed workload, about: "ImagePullBackOff"}
apiVersion: v1
kind: Pod
spec: {nodeName: n1}
status: {initContainerStatuses: [{state: {waiting: {reason: ErrImagePull}}}]}
---
test: {name: "terminating", want: waiting kubelet}
apiVersion: v1
kind: Pod
metadata: {deletionTimestamp: "2026-01-01T00:00:00Z"}
---
test: {name: "hostile name", want: waiting scheduler, about: "describe 'pods/--all; id'"}
apiVersion: v1
kind: Pod
metadata: {name: "--all; id"}
---
test: {name: "stuck", want: waiting controller, about: "get pods,widgets.a.io -n shop"}
apiVersion: v1
kind: Namespace
metadata: {name: shop, deletionTimestamp: "2026-01-01T00:00:00Z"}
status:
  conditions:
    - {type: NamespaceFinalizersRemaining, status: "True", message: 'a.io/hold in 1 resource instances'}
    - type: NamespaceContentRemaining
      status: "True"
      message: "remaining: pods. has 2 resource instances, widgets.a.io has 1 resource instances"
---
test: {name: "unavailable", want: waiting controller, about: "MissingEndpoints"}
apiVersion: apiregistration.k8s.io/v1
kind: APIService
spec: {service: {name: metrics}}
status:
  conditions:
    - {type: Available, status: "False", reason: MissingEndpoints}
---
test: {name: "without a consumer", want: ok}
apiVersion: v1
kind: PersistentVolumeClaim
spec: {storageClassName: late}
---
test: {name: "with a consumer", want: waiting storage}
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {annotations: {volume.kubernetes.io/selected-node: n1}}
spec: {storageClassName: late}
---
test: {name: "lost", want: failed storage}
apiVersion: v1
kind: PersistentVolumeClaim
status: {phase: Lost}
---
test: {name: "released", want: note storage}
apiVersion: v1
kind: PersistentVolume
status: {phase: Released}
---
test: {name: "failed", want: failed storage}
apiVersion: v1
kind: PersistentVolume
status: {phase: Failed}
---
test: {name: "not attached", want: failed storage, about: "no such disk"}
apiVersion: storage.k8s.io/v1
kind: VolumeAttachment
status: {attachError: {message: no such disk}}
---
test: {name: "for an unproven name", want: waiting kubelet, about: "kubectl describe"}
apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
spec: {signerName: kubernetes.io/kubelet-serving}
---
test: {name: "approved", want: waiting controller-manager}
apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
spec: {signerName: kubernetes.io/kubelet-serving}
status:
  conditions:
    - {type: Approved, status: "True"}
---
test: {name: "of a user", want: note controller}
apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
spec: {signerName: kubernetes.io/kube-apiserver-client}
---
test: {name: "without status", want: ok}
apiVersion: example.com/v1
kind: Widget
metadata: {generation: 1}
---
test: {name: "not seen", want: waiting controller, about: "NotObserved"}
apiVersion: example.com/v1
kind: Widget
metadata: {generation: 2}
status: {observedGeneration: 1}
---
test: {name: "not ready, with a hash as generation", want: waiting controller, about: "NoQuorum"}
apiVersion: example.com/v1
kind: Widget
metadata: {generation: 1}
status:
  observedGeneration: 5f7c
  conditions:
    - {type: Ready, status: "False", reason: NoQuorum}
---
test: {name: "not available", want: waiting controller}
apiVersion: example.com/v1
kind: Widget
status:
  conditions:
    - {type: Available, status: "False"}
---
test: {name: "stalled", want: failed controller}
apiVersion: example.com/v1
kind: Widget
status:
  conditions:
    - {type: Stalled, status: "True"}
---
test: {name: "with odd conditions", want: ok}
apiVersion: example.com/v1
kind: Widget
status: {conditions: {ready: 1}}
---
test: {name: "plain", want: ok}
apiVersion: v1
kind: ConfigMap
