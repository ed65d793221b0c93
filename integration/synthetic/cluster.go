package synthetic

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	apps "k8s.io/api/apps/v1"
	autoscaling "k8s.io/api/autoscaling/v2"
	batch "k8s.io/api/batch/v1"
	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/backup/revision"
)

const (
	appsPerNode = 5
	replicas    = 6
	deletedAgo  = 10 * time.Minute
)

// A cluster writes to etcd as Kubernetes does.
type cluster struct {
	*etcd
	rand   *rand.Rand
	nodes  int
	fields map[string]*meta.FieldsV1 // by the type of object
	// Events share a lease for a minute.
	eventLease int64
}

// every repeats a function, beginning at a random moment of the first period.
func (c *cluster) every(period time.Duration, do func()) {
	var repeat func()
	repeat = func() {
		do()
		c.after(period, repeat)
	}
	c.after(time.Duration(c.rand.Int64N(int64(period))), repeat)
}

func (c *cluster) populate(nodes int) {
	c.nodes, c.fields = nodes, map[string]*meta.FieldsV1{}
	for _, name := range []string{"default", "kube-system", "kube-public", "kube-node-lease"} {
		c.addNamespace(name)
	}
	for i := range 20 {
		c.saveDefinition(fmt.Sprintf("group%d.example.com", i))
	}
	images := make([]core.ContainerImage, 200)
	for i := range images {
		name := "images.example/" + c.prose(3, "/")
		images[i] = core.ContainerImage{Names: []string{name + "@sha256:" + c.hex(64), name + ":" + c.hex(8)}}
	}
	for i := range nodes {
		c.addNode(fmt.Sprint("worker-", i), images)
	}
	for i := range min(6+nodes/16, 22) {
		c.renewLease("kube-system", fmt.Sprint("leader-", i), 2*time.Second)
	}
	for range 6 {
		c.renewLease("kube-system", "apiserver-"+c.hex(26), 10*time.Second)
	}
	for i := range max(3, (nodes*appsPerNode+9)/10) {
		c.addNamespace(fmt.Sprint("team-", i))
	}
	for i := range nodes * appsPerNode {
		namespace, name := fmt.Sprint("team-", i/10), fmt.Sprint("app-", i)
		for _, replacePod := range c.addApplication(namespace, name) {
			c.every(24*time.Hour, replacePod)
		}
		if i%25 == 0 {
			c.addAutoscaler(namespace, name)
		}
		if i%50 == 0 {
			c.addCronJob(namespace, name)
		}
	}
	// The API server compacts what is older than its previous round.
	previous := c.rev
	c.every(5*time.Minute, func() {
		c.put("compact_rev_key", fmt.Append(nil, int64(previous)), 0)
		c.compact(previous)
		previous = c.rev
	})
}

// scheduleEdits adds the rare changes that a person would search for.
func (c *cluster) scheduleEdits(end time.Time, beforeDeletion *revision.Revision) {
	settings := c.addConfigMap("team-1", "settings")
	for _, hours := range []time.Duration{50, 20, 1} {
		c.at(end.Add(-hours*time.Hour), func() {
			settings.SetAnnotations(map[string]string{"edited": c.now.Format(time.RFC3339)})
			settings.message.(*core.ConfigMap).Data["owner"] = c.prose(2, "-")
			c.save(settings)
		})
	}
	replaced := c.addConfigMap("team-2", "replaced")
	c.at(end.Add(-10*time.Hour), func() {
		c.remove(replaced.key)
		c.after(time.Second, func() { c.addConfigMap("team-2", "replaced") })
	})
	shop := c.addNamespace("shop")
	for _, name := range []string{"web", "cart", "pay"} {
		c.addApplication("shop", name)
	}
	c.at(end.Add(-deletedAgo), func() {
		*beforeDeletion = c.rev
		shop.SetDeletionTimestamp(c.time())
		shop.message.(*core.Namespace).Status.Phase = core.NamespaceTerminating
		c.save(shop)
		c.after(5*time.Second, func() {
			for _, key := range slices.Sorted(maps.Keys(c.live)) {
				if strings.Contains(key, "/shop/") {
					c.remove(key)
				}
			}
		})
		c.after(40*time.Second, func() { c.remove(shop.key) })
	})
}

func (c *cluster) addNamespace(name string) *stored {
	return c.save(c.newObject("namespaces v1 Namespace", "", name, &core.Namespace{
		ObjectMeta: meta.ObjectMeta{Labels: map[string]string{core.LabelMetadataName: name}},
		Spec:       core.NamespaceSpec{Finalizers: []core.FinalizerName{core.FinalizerKubernetes}},
		Status:     core.NamespaceStatus{Phase: core.NamespaceActive},
	}), c.newObject("serviceaccounts v1 ServiceAccount", name, "default", &core.ServiceAccount{}))
}

func (c *cluster) addConfigMap(namespace, name string) *stored {
	return c.save(c.newObject("configmaps v1 ConfigMap", namespace, name,
		&core.ConfigMap{Data: map[string]string{"owner": namespace, "settings": c.prose(400, " ")}}))
}

func (c *cluster) renewLease(namespace, name string, period time.Duration, owner ...*stored) {
	lease := &coordination.Lease{Spec: coordination.LeaseSpec{
		HolderIdentity: new(name + "_" + string(c.uid())), LeaseDurationSeconds: new(int32(40)),
		RenewTime: &meta.MicroTime{},
	}}
	s := c.newObject("leases coordination.k8s.io/v1 Lease", namespace, name, lease, owner...)
	c.every(period, func() {
		lease.Spec.RenewTime.Time = c.now.Add(-time.Duration(c.rand.Int64N(int64(tick))))
		c.save(s)
	})
}

func (c *cluster) addNode(name string, images []core.ContainerImage) {
	node := &core.Node{Status: core.NodeStatus{
		Capacity: resources(16, 65536), Allocatable: resources(15, 64000), Images: slices.Clone(images[:10]),
		NodeInfo: core.NodeSystemInfo{MachineID: c.hex(32), BootID: string(c.uid()), KubeletVersion: "v1.34.0"},
	}}
	node.Labels = map[string]string{core.LabelHostname: name}
	for i := range 20 {
		node.Labels[fmt.Sprint("hardware.example.com/feature-", i)] = c.prose(1, "")
		node.Status.Images = append(node.Status.Images, images[10+c.rand.IntN(len(images)-10)])
	}
	for _, typ := range []core.NodeConditionType{
		core.NodeNetworkUnavailable, core.NodeMemoryPressure, core.NodeDiskPressure,
		core.NodePIDPressure, core.NodeReady,
	} {
		node.Status.Conditions = append(node.Status.Conditions, core.NodeCondition{
			Type: typ, Status: core.ConditionFalse, Reason: "KubeletHasChecked",
			Message: "kubelet has checked " + string(typ),
		})
	}
	node.Status.Conditions[4].Status = core.ConditionTrue
	s := c.save(c.newObject("minions v1 Node", "", name, node))
	c.renewLease("kube-node-lease", name, 10*time.Second, s)
	c.every(5*time.Minute, func() {
		for i := range node.Status.Conditions {
			node.Status.Conditions[i].LastHeartbeatTime = *c.time()
		}
		c.save(s)
	})
}

// addApplication adds a Deployment with all that belongs to it. Each result replaces one of its pods.
func (c *cluster) addApplication(namespace, name string) (replacePod []func()) {
	template := c.podTemplate(name, core.RestartPolicyAlways)
	selector := &meta.LabelSelector{MatchLabels: template.Labels}
	d := &apps.Deployment{Spec: apps.DeploymentSpec{
		Replicas: new(int32(replicas)), Selector: selector, Template: template,
	}}
	deployment := c.save(c.newObject("deployments apps/v1 Deployment", namespace, name, d))
	var rs *apps.ReplicaSet
	var set *stored
	for _, n := range []int32{0, 0, 0, replicas} { // three earlier rollouts
		rs = &apps.ReplicaSet{Spec: apps.ReplicaSetSpec{Replicas: &n, Selector: selector, Template: template}}
		set = c.save(c.newObject("replicasets apps/v1 ReplicaSet", namespace, name+"-"+c.hex(9), rs, deployment))
	}
	c.addConfigMap(namespace, name)
	c.saveGadget(namespace, name)
	c.save(c.newObject("secrets v1 Secret", namespace, name,
		&core.Secret{Type: core.SecretTypeOpaque, Data: map[string][]byte{"bundle": []byte(c.hex(24000))}}))
	service := c.save(c.newObject("services/specs v1 Service", namespace, name, &core.Service{Spec: core.ServiceSpec{
		Type: core.ServiceTypeClusterIP, ClusterIP: core.ClusterIPNone,
		ClusterIPs: []string{core.ClusterIPNone},
		Selector:   template.Labels, Ports: []core.ServicePort{{Port: 80, Protocol: core.ProtocolTCP}},
	}}))
	endpoints := make([]discovery.Endpoint, replicas)
	slice := c.newObject("endpointslices discovery.k8s.io/v1 EndpointSlice", namespace, name+"-"+c.hex(5),
		&discovery.EndpointSlice{AddressType: discovery.AddressTypeIPv4, Endpoints: endpoints}, service)
	report := func(ready int32) {
		d.Status.ReadyReplicas, rs.Status.ReadyReplicas = ready, ready
		c.save(set, deployment, slice)
	}
	for i := range endpoints {
		next := func() *stored {
			pod := c.newPod(set, template)
			endpoints[i].Addresses, endpoints[i].TargetRef = []string{c.address()}, new(referenceTo(pod))
			return pod
		}
		pod := c.save(next())
		replacePod = append(replacePod, func() {
			c.stopPod(pod)
			pod = c.startPod(next())
			report(replicas - 1)
			c.after(15*time.Second, func() { report(replicas) })
		})
	}
	report(replicas)
	return replacePod
}

func referenceTo(s *stored) core.ObjectReference {
	return core.ObjectReference{
		APIVersion: s.apiVersion, Kind: s.kind,
		Namespace: s.GetNamespace(), Name: s.GetName(), UID: s.GetUID(),
	}
}

func (c *cluster) newPod(owner *stored, t core.PodTemplateSpec) *stored {
	pod := &core.Pod{ObjectMeta: t.ObjectMeta, Spec: t.Spec, Status: c.runningStatus(t.Spec)}
	pod.Spec.NodeName = fmt.Sprint("worker-", c.rand.IntN(c.nodes))
	return c.newObject("pods v1 Pod", owner.GetNamespace(), owner.GetName()+"-"+c.hex(8), pod, owner)
}

// startPod saves a new pod five times, with eight events.
func (c *cluster) startPod(s *stored) *stored {
	pod := s.message.(*core.Pod)
	running := pod.Status
	pod.Status = core.PodStatus{Phase: core.PodPending}
	c.save(s, s)
	c.addEvents(s, "SuccessfulCreate", "Scheduled")
	for i, reason := range []string{"Pulled", "Created", "Started"} {
		c.after(time.Duration(1+5*i)*time.Second, func() {
			pod.Status = running
			c.addEvents(c.save(s), reason, reason)
		})
	}
	return s
}

func (c *cluster) stopPod(s *stored) {
	s.SetDeletionTimestamp(c.time())
	c.addEvents(c.save(s), "Killing")
	c.after(3*time.Second, func() { c.remove(c.finishPod(s).key) })
}

func (c *cluster) finishPod(s *stored) *stored {
	s.message.(*core.Pod).Status.Phase = core.PodSucceeded
	return c.save(s, s)
}

func (c *cluster) addEvents(about *stored, reasons ...string) {
	if c.eventLease == 0 {
		id := 1<<62 + int64(c.rev)
		c.eventLease = id
		c.after(time.Minute, func() { c.eventLease = 0 })
		c.after(eventTTL*time.Second, func() {
			c.remove(c.leases[id]...)
			delete(c.leases, id)
		})
	}
	for _, reason := range reasons {
		event := c.newObject("events v1 Event", about.GetNamespace(), about.GetName()+"."+c.hex(16), &core.Event{
			InvolvedObject: referenceTo(about), Reason: reason, Message: reason + ": " + about.GetName(),
			Type: core.EventTypeNormal, Count: 1, FirstTimestamp: *c.time(), LastTimestamp: *c.time(),
			Source: core.EventSource{Component: "kubelet"}, ReportingController: "kubelet",
		})
		event.lease = c.eventLease
		c.save(event)
	}
}

func (c *cluster) addAutoscaler(namespace, name string) {
	load := &autoscaling.ResourceMetricStatus{Name: core.ResourceCPU}
	s := c.newObject("horizontalpodautoscalers autoscaling/v2 HorizontalPodAutoscaler", namespace, name,
		&autoscaling.HorizontalPodAutoscaler{
			Spec: autoscaling.HorizontalPodAutoscalerSpec{
				MaxReplicas:    2 * replicas,
				ScaleTargetRef: autoscaling.CrossVersionObjectReference{APIVersion: "apps/v1", Kind: "Deployment", Name: name},
			},
			Status: autoscaling.HorizontalPodAutoscalerStatus{
				CurrentMetrics: []autoscaling.MetricStatus{
					{Type: autoscaling.ResourceMetricSourceType, Resource: load},
				},
			},
		})
	c.every(30*time.Second, func() {
		load.Current.AverageUtilization = new(c.rand.Int32N(100))
		c.save(s)
	})
}

// addCronJob runs a Job every five minutes, and keeps the last three.
func (c *cluster) addCronJob(namespace, name string) {
	spec := batch.JobSpec{Template: c.podTemplate(name, core.RestartPolicyNever)}
	cron := &batch.CronJob{Spec: batch.CronJobSpec{Schedule: "*/5 * * * *", JobTemplate: batch.JobTemplateSpec{Spec: spec}}}
	owner := c.save(c.newObject("cronjobs batch/v1 CronJob", namespace, name, cron))
	c.every(5*time.Minute, func() {
		job := &batch.Job{Spec: spec, Status: batch.JobStatus{Active: 1}}
		s := c.newObject("jobs batch/v1 Job", namespace, fmt.Sprint(name, "-", c.now.Unix()/60), job, owner)
		cron.Status.LastScheduleTime = c.time()
		c.save(s, s, owner)
		pod := c.startPod(c.newPod(s, spec.Template))
		c.after(40*time.Second, func() {
			c.finishPod(pod)
			job.Status = batch.JobStatus{Succeeded: 1, CompletionTime: c.time()}
			c.save(s, s, owner)
		})
		c.after(15*time.Minute, func() {
			c.remove(s.key)
			c.remove(pod.key)
		})
	})
}
