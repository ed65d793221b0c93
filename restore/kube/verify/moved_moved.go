package verify

import (
	"context"
	"maps"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/install"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

// CheckMove is that of all findings.
const CheckMove = "moved"

// A MovedSite compares a cluster with the map of its restore.
type MovedSite struct {
	client *api.Client
	// successors has the new address for each one that has left the cluster; "" for a member that is left out.
	successors map[string]string
	inUse      string // the address of a new master
	// masters are the nodes that had those addresses, by name.
	masters map[string]node
	// endpoints are the old addresses of the API, as ConfigMaps have or had them.
	endpoints []endpoint
}

// NewMovedSite returns a site that knows only the running cluster.
func NewMovedSite(client *api.Client, m *install.AddressMap) *MovedSite {
	s := &MovedSite{client: client, successors: maps.Clone(m.Hosts), masters: map[string]node{}}
	s.inUse = m.Members[0].IP
	for _, host := range m.LeftOut {
		s.successors[host] = ""
	}
	for _, host := range m.Hosts {
		delete(s.successors, host)
	}
	return s
}

// ReadBackup adds the objects of the restore point, since a person may have changed them by now.
func (s *MovedSite) ReadBackup(ctx context.Context, backup *kube.Reader) error {
	for _, ref := range append([]kube.Ref{{Resource: "nodes"}}, configMaps...) {
		types := []kube.Type{kube.Builtin(ref.Resource)}
		q := kube.Query{Types: types, Namespace: ref.Namespace, Name: ref.Name}
		for o, err := range backup.Objects(ctx, q) {
			if err != nil {
				return err
			}
			decoded, err := o.Decode()
			switch {
			case err != nil: // the comparison of objects reports it
			case ref.Name == "":
				s.addNode(readNode(decoded.Object))
			default:
				s.addConfigMap(decoded.Object)
			}
		}
	}
	return nil
}

// Touched returns the objects that the tasks change or delete.
func (s *MovedSite) Touched() (refs []kube.Ref) {
	for name := range s.masters {
		refs = append(refs, nodeRef(name))
	}
	if len(s.endpoints) > 0 {
		refs = append(refs, configMaps...)
	}
	return refs
}

// Tasks returns a finding for each task that is left, in the order in which to do them.
func (s *MovedSite) Tasks(ctx context.Context) ([]converge.Finding, error) {
	var tasks []converge.Finding
	for _, ref := range configMaps {
		o, err := s.client.Get(ctx, kube.Builtin(ref.Resource), ref.Namespace, ref.Name)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if s.addConfigMap(o.Object) {
			tasks = append(tasks, s.updateConfigMap(ref))
		}
	}
	var live []node
	_, err := s.client.List(ctx, kube.Builtin("nodes"), api.ListOptions{}, func(o *unstructured.Unstructured) error {
		n := readNode(o.Object)
		s.addNode(n)
		if s.isOld(n) || slices.Contains(slices.Collect(maps.Values(s.successors)), n.address) {
			live = append(live, n)
		}
		return nil
	})
	return append(tasks, s.nodeTasks(live)...), err
}

func moveTask(ref kube.Ref, c converge.Component, message, command string) converge.Finding {
	return converge.Finding{
		Check: CheckMove, State: converge.Failed, Component: c, Object: ref, Message: message, Next: command,
	}
}
