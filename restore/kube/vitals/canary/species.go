package canary

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/finding"
	"etcd-steward/restore/kube/tree"
)

type fields = map[string]any

// A species is one kind of canary.
type species struct {
	check string
	typ   kube.Type
	spec  fields
	// judge reports whether the cluster has answered the canary.
	judge func(context.Context, *unstructured.Unstructured) (finding.Finding, error)
	// grace is how long the answer can take. After validity, if set, the canary is sent again.
	grace, validity time.Duration
}

func (s *Set) controllerSpecies() species {
	// No pod has this label, so the controller adopts and deletes none.
	selector := fields{label: s.run + "-none"}
	return species{
		check: CheckController, typ: kube.Builtin("replicationcontrollers"),
		grace: 45 * time.Second, validity: 15 * time.Second,
		spec: fields{"replicas": int64(0), "selector": selector, "template": fields{
			"metadata": fields{"labels": selector}, "spec": podSpec(PauseImage, "Always"),
		}},
		judge: func(_ context.Context, u *unstructured.Unstructured) (finding.Finding, error) {
			observed := tree.Map(u.Object).Int("status.observedGeneration") > 0
			return s.byControllers(observed, "observed a new ReplicationController"), nil
		},
	}
}

func (s *Set) namespaceSpecies() species {
	return species{
		check: CheckNamespace, typ: kube.Builtin("namespaces"), spec: fields{}, grace: 45 * time.Second,
		judge: func(ctx context.Context, u *unstructured.Unstructured) (finding.Finding, error) {
			accounts, err := s.listObjects(ctx, kube.Builtin("serviceaccounts"),
				api.ListOptions{Namespace: u.GetName(), Fields: "metadata.name=default"})
			return s.byControllers(len(accounts) > 0, "given a new namespace its default ServiceAccount"), err
		},
	}
}

func (s *Set) byControllers(answered bool, deed string) finding.Finding {
	f := finding.Finding{
		State: finding.OK, Component: finding.ControllerManager,
		Message: "the controller manager has " + deed,
	}
	if !answered {
		f.State, f.Message = finding.Waiting, "the controller manager has not "+deed
		f.Next = s.client.Kubectl("describe", "lease/kube-controller-manager", "-n", "kube-system")
	}
	return f
}

func (s *Set) podSpecies(image string) species {
	return species{
		check: CheckPod, typ: kube.Builtin("pods"), spec: podSpec(image, "Never"),
		grace: 2 * time.Minute, validity: 2 * time.Minute,
		judge: func(_ context.Context, u *unstructured.Unstructured) (finding.Finding, error) {
			pod := tree.Map(u.Object)
			f := converge.Judge(u, converge.Env{Kubectl: s.client.Kubectl})
			f.Object, f.Node, f.Message = kube.Ref{}, "", "canary pod: "+f.Message
			// The pod is gone by the time that the report is read.
			f.Next = s.client.Kubectl("get", "events", "-n", Namespace,
				"--field-selector=involvedObject.name="+u.GetName())
			switch phase := pod.Text("status.phase"); {
			case phase == "Running" || phase == "Succeeded":
				f = finding.Finding{
					State: finding.OK, Component: finding.Kubelet,
					Message: "a new pod was scheduled and started on " + pod.Text("spec.nodeName"),
				}
			case !f.State.Blocks():
				f.State, f.Component = finding.Waiting, finding.Scheduler
			}
			return f, nil
		},
	}
}

// podSpec satisfies the restricted Pod Security Standard, and quotas that demand limits.
func podSpec(image, restartPolicy string) fields {
	return fields{
		"restartPolicy": restartPolicy, "automountServiceAccountToken": false,
		"terminationGracePeriodSeconds": int64(0),
		"securityContext": fields{
			"runAsNonRoot": true, "runAsUser": int64(65534),
			"seccompProfile": fields{"type": "RuntimeDefault"},
		},
		"containers": []any{fields{
			"name": "canary", "image": image,
			"resources": fields{"limits": fields{"cpu": "50m", "memory": "32Mi"}},
			"securityContext": fields{
				"allowPrivilegeEscalation": false, "capabilities": fields{"drop": []any{"ALL"}},
			},
		}},
	}
}
