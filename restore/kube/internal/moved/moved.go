// Package moved finds what is left to do in Kubernetes after its masters have got other addresses. A restore
// does not rewrite etcd's data, so nodes and ConfigMaps still describe the old site.
package moved

import (
	"context"
	"maps"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/finding"
	"etcd-steward/restore/move"
)

// Check is that of all findings.
const Check = "moved"

// A Site compares a cluster with the map of its restore.
type Site struct {
	client *api.Client
	// successors has the new address for each one that has left the cluster; "" for a member that is left out.
	successors map[string]string
	inUse      string // the address of a new master
	// masters are the nodes that had those addresses, by name.
	masters map[string]node
	// endpoints are the old addresses of the API, as ConfigMaps have or had them.
	endpoints []endpoint
}

// New returns a site that knows only the running cluster.
func New(client *api.Client, m *move.Map) *Site {
	s := &Site{client: client, successors: maps.Clone(m.Hosts), masters: map[string]node{}}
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
func (s *Site) ReadBackup(ctx context.Context, backup *kube.Reader) error {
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
func (s *Site) Touched() (refs []kube.Ref) {
	for name := range s.masters {
		refs = append(refs, nodeRef(name))
	}
	if len(s.endpoints) > 0 {
		refs = append(refs, configMaps...)
	}
	return refs
}

// Tasks returns a finding for each task that is left, in the order in which to do them.
func (s *Site) Tasks(ctx context.Context) ([]finding.Finding, error) {
	var tasks []finding.Finding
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

func task(ref kube.Ref, c finding.Component, message, command string) finding.Finding {
	return finding.Finding{
		Check: Check, State: finding.Failed, Component: c, Object: ref, Message: message, Next: command,
	}
}
