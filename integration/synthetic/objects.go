package synthetic

import (
	"encoding/json"
	"fmt"
	"path"
	"strings"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// A message is a built-in object of Kubernetes.
type message interface {
	meta.Object
	Marshal() ([]byte, error)
}

// A stored object knows its key. Change the message, and save it again.
type stored struct {
	message
	key, apiVersion, kind string
	lease                 int64
}

// newObject returns an object that is not saved yet. Its type is "DIRECTORY APIVERSION KIND".
func (c *cluster) newObject(typ, namespace, name string, m message, owner ...*stored) *stored {
	words := strings.Fields(typ)
	s := &stored{message: m, key: path.Join("/registry", words[0], namespace, name), apiVersion: words[1], kind: words[2]}
	m.SetNamespace(namespace)
	m.SetName(name)
	m.SetUID(c.uid())
	m.SetCreationTimestamp(*c.time())
	for _, o := range owner {
		m.SetOwnerReferences([]meta.OwnerReference{{
			APIVersion: o.apiVersion, Kind: o.kind, Name: o.GetName(), UID: o.GetUID(), Controller: new(true),
		}})
	}
	if c.fields[typ] == nil { // one set for each type is close enough, and much faster
		content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(m)
		c.fail(err)
		c.fields[typ] = &meta.FieldsV1{}
		doc, err := json.Marshal(fieldSet(content))
		c.fail(err)
		c.fail(c.fields[typ].UnmarshalJSON(doc))
	}
	m.SetManagedFields([]meta.ManagedFieldsEntry{{
		Manager: "controller", Operation: meta.ManagedFieldsOperationUpdate, APIVersion: s.apiVersion,
		FieldsType: "FieldsV1", FieldsV1: c.fields[typ],
	}})
	return s
}

// fieldSet returns the managed fields of a value, which are a third of a real object.
func fieldSet(value any) map[string]any {
	set := map[string]any{}
	members, _ := value.(map[string]any)
	for name, member := range members {
		if name != "uid" && name != "creationTimestamp" && name != "namespace" {
			set["f:"+name] = fieldSet(member)
		}
	}
	items, _ := value.([]any)
	for _, item := range items {
		members, _ := item.(map[string]any)
		for _, id := range []string{"name", "type"} {
			if text, ok := members[id].(string); ok {
				set[fmt.Sprintf("k:{%q:%q}", id, text)] = fieldSet(item)
				set["."] = struct{}{}
			}
		}
	}
	return set
}

// save stores objects as the API server does, each in a revision of its own.
func (c *cluster) save(all ...*stored) *stored {
	for _, s := range all {
		s.GetManagedFields()[0].Time = c.time()
		raw, err := s.Marshal()
		c.fail(err)
		typ := runtime.TypeMeta{APIVersion: s.apiVersion, Kind: s.kind}
		value, err := (&runtime.Unknown{TypeMeta: typ, Raw: raw}).Marshal()
		c.fail(err)
		c.put(s.key, append([]byte("k8s\x00"), value...), s.lease)
	}
	return all[0]
}

func (c *cluster) time() *meta.Time { return &meta.Time{Time: c.now} }

func (c *cluster) hex(digits int) string {
	text := make([]byte, digits)
	for i := range text {
		text[i] = "0123456789abcdef"[c.rand.IntN(16)]
	}
	return string(text)
}

func (c *cluster) uid() types.UID {
	return types.UID(c.hex(8) + "-" + c.hex(4) + "-4" + c.hex(3) + "-8" + c.hex(3) + "-" + c.hex(12))
}

func (c *cluster) address() string {
	return fmt.Sprintf("10.%d.%d.7", c.rand.IntN(256), c.rand.IntN(256))
}

// prose returns words that compress as configuration does.
func (c *cluster) prose(count int, separator string) string {
	known := [...]string{
		"account", "backend", "client", "deadline", "export", "feature", "gateway", "header", "interval", "journal",
		"key", "listen", "metric", "network", "offset", "policy", "quota", "replica", "session", "tenant",
		"upstream", "volume", "worker", "zone",
	}
	words := make([]string, count)
	for i := range words {
		words[i] = known[c.rand.IntN(len(known))]
	}
	return strings.Join(words, separator)
}

func resources(cpu, mebibytes int64) core.ResourceList {
	return core.ResourceList{
		core.ResourceCPU:    *resource.NewQuantity(cpu, resource.DecimalSI),
		core.ResourceMemory: *resource.NewQuantity(mebibytes<<20, resource.BinarySI),
	}
}

// podTemplate returns that of an application with a sidecar.
func (c *cluster) podTemplate(app string, restart core.RestartPolicy) core.PodTemplateSpec {
	t := core.PodTemplateSpec{Spec: core.PodSpec{
		RestartPolicy: restart, DNSPolicy: core.DNSClusterFirst, SchedulerName: core.DefaultSchedulerName,
		Volumes: []core.Volume{{Name: "settings", VolumeSource: core.VolumeSource{
			ConfigMap: &core.ConfigMapVolumeSource{
				LocalObjectReference: core.LocalObjectReference{Name: app},
			},
		}}},
	}}
	t.Labels = map[string]string{"app.kubernetes.io/name": app}
	probe := &core.Probe{PeriodSeconds: 10, ProbeHandler: core.ProbeHandler{
		HTTPGet: &core.HTTPGetAction{Path: "/ready", Port: intstr.FromInt32(8080), Scheme: core.URISchemeHTTP},
	}}
	for _, name := range []string{"main", "sidecar"} {
		container := core.Container{
			Name: name, Image: "images.example/" + app + ":" + c.hex(8), ImagePullPolicy: core.PullIfNotPresent,
			Resources:     core.ResourceRequirements{Requests: resources(1, 256), Limits: resources(2, 1024)},
			LivenessProbe: probe, ReadinessProbe: probe,
			TerminationMessagePath: core.TerminationMessagePathDefault,
			VolumeMounts:           []core.VolumeMount{{Name: "settings", MountPath: "/etc/" + app}},
		}
		for i := range 16 {
			container.Env = append(container.Env, core.EnvVar{
				Name: fmt.Sprint(strings.ToUpper(c.prose(3, "_")), i), Value: c.prose(2, ".") + "/" + c.hex(6),
			})
		}
		t.Spec.Containers = append(t.Spec.Containers, container)
	}
	return t
}

func (c *cluster) runningStatus(spec core.PodSpec) core.PodStatus {
	s := core.PodStatus{Phase: core.PodRunning, PodIP: c.address(), HostIP: c.address(), StartTime: c.time()}
	for _, typ := range []core.PodConditionType{
		core.PodReadyToStartContainers, core.PodInitialized, core.PodReady,
		core.ContainersReady, core.PodScheduled,
	} {
		s.Conditions = append(s.Conditions,
			core.PodCondition{Type: typ, Status: core.ConditionTrue, LastTransitionTime: *c.time()})
	}
	for _, container := range spec.Containers {
		s.ContainerStatuses = append(s.ContainerStatuses, core.ContainerStatus{
			Name: container.Name, Ready: true, Image: container.Image, ContainerID: "containerd://" + c.hex(64),
			ImageID: container.Image + "@sha256:" + strings.Repeat(container.Image[len(container.Image)-8:], 8),
			State:   core.ContainerState{Running: &core.ContainerStateRunning{StartedAt: *c.time()}},
		})
	}
	return s
}

// saveDefinition saves a CustomResourceDefinition of 60 kB, which the API server stores as JSON.
func (c *cluster) saveDefinition(group string) {
	const names = `{"plural":"gadgets","singular":"gadget","kind":"Gadget","listKind":"GadgetList"}`
	c.put("/registry/apiextensions.k8s.io/customresourcedefinitions/gadgets."+group, fmt.Appendf(nil,
		`{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition",
"metadata":{"name":"gadgets.%[1]s","uid":%[2]q},"spec":{"group":%[1]q,"names":%[3]s,"scope":"Namespaced",
"versions":[{"name":"v1","served":true,"storage":true,"schema":{"openAPIV3Schema":{"type":"object",
"description":%[4]q,"x-kubernetes-preserve-unknown-fields":true}}}]},"status":{"storedVersions":["v1"],
"acceptedNames":%[3]s,"conditions":[{"type":"Established","status":"True"}]}}`,
		group, c.uid(), names, c.prose(8000, " ")), 0)
}

func (c *cluster) saveGadget(namespace, name string) {
	c.put(path.Join("/registry/group0.example.com/gadgets", namespace, name), fmt.Appendf(nil,
		`{"apiVersion":"group0.example.com/v1","kind":"Gadget","metadata":{"namespace":%q,"name":%q,"uid":%q},"spec":{"text":%q}}`,
		namespace, name, c.uid(), c.prose(150, " ")), 0)
}
