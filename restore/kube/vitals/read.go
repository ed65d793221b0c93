package vitals

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

const (
	checkReadable = "readable"
	parallelLists = 6
)

// readBackup summarizes the backup in one pass.
func (m *Monitor) readBackup(ctx context.Context) error {
	c := m.cluster
	for o, err := range m.options.Backup.Objects(ctx, kube.Query{}) {
		if err != nil {
			return err
		}
		leader := o.Type() == typeLeases && o.Namespace == metav1.NamespaceSystem
		token := mayHoldToken(o)
		if o.Internal() || IsCanary(o.Ref) || !leader && !token && !isTracked(o.Ref) {
			continue
		}
		u, err := o.Decode()
		switch {
		case err != nil: // an object that cannot be read excuses no fault
		case token:
			m.tokens = keepToken(m.tokens, o.Ref, o.Created, u.Object)
		default:
			c.backup.add(summarize(o.Ref, u, c.env))
			if leader {
				c.backupTime = later(c.backupTime, kube.Map(u.Object).Time("spec.renewTime"))
			}
		}
	}
	// An object that the restore has left untouched keeps its resourceVersion, and need not be fetched. A
	// custom resource is fetched anyway, because it can be served in another version than it is stored in.
	for typ, items := range c.backup {
		if _, group, _ := strings.Cut(typ, "."); !converge.Custom(group) && typ != typeLeases {
			c.live[typ] = items
		}
	}
	return nil
}

// refresh updates the live inventory, and returns a finding for each type that it cannot read.
func (m *Monitor) refresh(ctx context.Context, d *api.Discovery) []converge.Finding {
	c := m.cluster
	previous := c.live
	c.live = inventory{}
	// These two say how to read others.
	failures := m.readTypes(ctx, d, previous, func(t kube.Type) bool {
		return t.String() == typeClasses || t.String() == typeCRDs
	})
	late := map[string]bool{}
	for name, class := range c.live[typeClasses] {
		late[name.name] = bool(factsOf[lateBinding](class))
	}
	if !maps.Equal(late, c.env.LateBinding) {
		c.env.LateBinding = late
		delete(previous, typeClaims)
	}
	failures = append(failures, m.readTypes(ctx, d, previous, func(t kube.Type) bool {
		if converge.Custom(t.Group) { // without a definition it is aggregated, and not stored in this etcd
			return c.live.findItem(typeCRDs, "", t.String()) != nil
		}
		return isTracked(t.Ref("", "")) && t.String() != typeClasses && t.String() != typeCRDs
	})...)
	for _, typ := range []string{typePods, typeNodes, typeDaemonSets, typeCRDs, typeValidating, typeSlices} {
		if c.live[typ] == nil && !c.unread[typ] {
			resource, group, _ := strings.Cut(typ, ".")
			failures = append(failures, m.unreadable(kube.Ref{Group: group, Resource: resource},
				errors.New("the API server's discovery does not list the type")))
		}
	}
	return failures
}

func (m *Monitor) readTypes(ctx context.Context, d *api.Discovery, previous inventory,
	wanted func(kube.Type) bool,
) (failures []converge.Finding) {
	items, errs := make([]map[objectName]*item, len(d.Resources)), make([]error, len(d.Resources))
	var group errgroup.Group
	group.SetLimit(parallelLists)
	for i, r := range d.Resources {
		if wanted(r.Type) && slices.Contains(r.Verbs, "list") {
			group.Go(func() error {
				items[i], errs[i] = m.readType(ctx, r.Type, previous[r.String()])
				return nil
			})
		}
	}
	_ = group.Wait()
	for i, r := range d.Resources {
		if errs[i] != nil {
			failures = append(failures, m.unreadable(r.Ref("", ""), errs[i]))
		} else if items[i] != nil {
			m.cluster.live[r.String()] = items[i]
		}
	}
	return failures
}

// unreadable records that a type cannot be listed in this round.
func (m *Monitor) unreadable(ref kube.Ref, err error) converge.Finding {
	m.cluster.unread[ref.Type()] = true
	f := m.unanswered(checkReadable, "list "+ref.Type(), err)
	f.Object = ref
	switch {
	case strings.Contains(err.Error(), "conversion webhook"):
		f.Component = converge.Webhook
		f.Next = m.cluster.env.Command("describe", kube.Ref{Resource: "crd", Name: ref.Type()})
	case strings.Contains(err.Error(), "unable to transform"):
		f.Component = converge.EncryptionKey
	}
	return f
}

func byName(namespace, name string) api.ListOptions {
	return api.ListOptions{Namespace: namespace, Fields: "metadata.name=" + fields.EscapeValue(name)}
}

// readType lists metadata, and fetches in full only what differs from known. It needs no verb but list.
func (m *Monitor) readType(ctx context.Context, t kube.Type, known map[objectName]*item,
) (map[objectName]*item, error) {
	client, items := m.options.Client, make(map[objectName]*item, len(known))
	requests := []api.ListOptions{{}}
	if len(known) > 0 {
		var changed []api.ListOptions
		_, err := client.ListMeta(ctx, t, api.ListOptions{}, func(o *metav1.PartialObjectMetadata) error {
			name := objectName{o.Namespace, o.Name}
			if it := known[name]; it != nil && it.version == o.ResourceVersion && it.uid == string(o.UID) {
				items[name] = it
			} else {
				changed = append(changed, byName(o.Namespace, o.Name))
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		// One request costs about as much as this many objects in a list.
		const objectsPerRequest = 50
		if len(changed) <= 1+len(items)/objectsPerRequest {
			requests = changed
		} else {
			clear(items)
		}
	}
	for _, o := range requests {
		_, err := client.List(ctx, t, o, func(u *unstructured.Unstructured) error {
			if ref := t.Ref(u.GetNamespace(), u.GetName()); !IsCanary(ref) {
				items[objectName{ref.Namespace, ref.Name}] = summarize(ref, u, m.cluster.env)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return items, nil
}
