package vitals

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

type fieldMap = map[string]any

// A species is one kind of canary.
type species struct {
	check string
	typ   kube.Type
	spec  fieldMap
	// judge reports whether the cluster has answered the canary.
	judge func(context.Context, *unstructured.Unstructured) (converge.Finding, error)
	// grace is how long the answer can take. After validity, if set, the canary is sent again.
	grace, validity time.Duration
}

func (s *CanarySet) controllerSpecies() species {
	// No pod has this label, so the controller adopts and deletes none.
	selector := fieldMap{canaryLabel: s.run + "-none"}
	return species{
		check: CheckCanaryController, typ: kube.Builtin("replicationcontrollers"),
		grace: 45 * time.Second, validity: 15 * time.Second,
		spec: fieldMap{"replicas": int64(0), "selector": selector, "template": fieldMap{
			"metadata": fieldMap{"labels": selector}, "spec": podSpec(PauseImage, "Always"),
		}},
		judge: func(_ context.Context, u *unstructured.Unstructured) (converge.Finding, error) {
			observed := kube.Map(u.Object).Int("status.observedGeneration") > 0
			return s.byControllers(observed, "observed a new ReplicationController"), nil
		},
	}
}

func (s *CanarySet) namespaceSpecies() species {
	return species{
		check: CheckCanaryNamespace, typ: kube.Builtin("namespaces"), spec: fieldMap{}, grace: 45 * time.Second,
		judge: func(ctx context.Context, u *unstructured.Unstructured) (converge.Finding, error) {
			accounts, err := s.listObjects(ctx, kube.Builtin("serviceaccounts"),
				api.ListOptions{Namespace: u.GetName(), Fields: "metadata.name=default"})
			return s.byControllers(len(accounts) > 0, "given a new namespace its default ServiceAccount"), err
		},
	}
}

func (s *CanarySet) byControllers(answered bool, deed string) converge.Finding {
	f := converge.Finding{
		State: converge.OK, Component: converge.ControllerManager,
		Message: "the controller manager has " + deed,
	}
	if !answered {
		f.State, f.Message = converge.Waiting, "the controller manager has not "+deed
		f.Next = s.client.Kubectl("describe", "lease/kube-controller-manager", "-n", "kube-system")
	}
	return f
}

func (s *CanarySet) podSpecies(image string) species {
	return species{
		check: CheckCanaryPod, typ: kube.Builtin("pods"), spec: podSpec(image, "Never"),
		grace: 2 * time.Minute, validity: 2 * time.Minute,
		judge: func(_ context.Context, u *unstructured.Unstructured) (converge.Finding, error) {
			pod := kube.Map(u.Object)
			f := converge.Judge(u, converge.Env{Kubectl: s.client.Kubectl})
			f.Object, f.Node, f.Message = kube.Ref{}, "", "canary pod: "+f.Message
			// The pod is gone by the time that the report is read.
			f.Next = s.client.Kubectl("get", "events", "-n", CanaryNamespace,
				"--field-selector=involvedObject.name="+u.GetName())
			switch phase := pod.Text("status.phase"); {
			case phase == "Running" || phase == "Succeeded":
				f = converge.Finding{
					State: converge.OK, Component: converge.Kubelet,
					Message: "a new pod was scheduled and started on " + pod.Text("spec.nodeName"),
				}
			case !f.State.Blocks():
				f.State, f.Component = converge.Waiting, converge.Scheduler
			}
			return f, nil
		},
	}
}

// podSpec satisfies the restricted Pod Security Standard, and quotas that demand limits.
func podSpec(image, restartPolicy string) fieldMap {
	return fieldMap{
		"restartPolicy": restartPolicy, "automountServiceAccountToken": false,
		"terminationGracePeriodSeconds": int64(0),
		"securityContext": fieldMap{
			"runAsNonRoot": true, "runAsUser": int64(65534),
			"seccompProfile": fieldMap{"type": "RuntimeDefault"},
		},
		"containers": []any{fieldMap{
			"name": "canary", "image": image,
			"resources": fieldMap{"limits": fieldMap{"cpu": "50m", "memory": "32Mi"}},
			"securityContext": fieldMap{
				"allowPrivilegeEscalation": false, "capabilities": fieldMap{"drop": []any{"ALL"}},
			},
		}},
	}
}
