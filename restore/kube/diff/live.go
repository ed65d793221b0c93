package diff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"

	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
)

// A Gap is a type that was not compared, or only in part.
type Gap struct {
	api.Access
	// Denied reports that the user lacks the permission.
	Denied bool   `json:"denied"`
	Reason string `json:"reason"`
	Err    error  `json:"-"`
}

// A Server is the running cluster as one side of a comparison.
type Server struct {
	Client *api.Client
	// Resources are the served types whose objects are in etcd.
	Resources []api.Resource
	// First makes it the side before the changes.
	First bool
}

// OpenServer checks that an API server belongs to the cluster of a backup, and asks for its types.
func OpenServer(ctx context.Context, client *api.Client, backup *kube.Reader) (*Server, error) {
	if err := client.CheckCluster(ctx, backup.ClusterUID()); err != nil {
		return nil, err
	}
	served, err := client.Types(ctx)
	if err != nil {
		return nil, client.Explain(err)
	}
	elsewhere := map[string]bool{"events.k8s.io": true} // a second view of the core group's events
	_, err = client.List(ctx, kube.Builtin("apiservices"), api.ListOptions{},
		func(u *unstructured.Unstructured) error {
			spec := u.Object["spec"]
			if group, ok := fieldOf(spec, "group").(string); ok && fieldOf(spec, "service") != nil {
				elsewhere[group] = true
			}
			return nil
		})
	if err != nil && !isAnswer(err) { // without the list, their verbs reveal most aggregated types
		return nil, client.Explain(err)
	}
	return &Server{Client: client, Resources: slices.DeleteFunc(served.Resources, func(r api.Resource) bool {
		return elsewhere[r.Group] || !slices.Contains(r.Verbs, "watch")
	})}, nil
}

// isAnswer reports whether an error is the API server's answer about one type.
func isAnswer(err error) bool {
	_, ok := errors.AsType[*apierrors.StatusError](err)
	return ok && !apierrors.IsUnauthorized(err)
}

// Served compares a backup with the objects that an API server lists. Each type is read at its own moment.
// A type that the server does not list becomes a Gap of the summary.
func (c *Comparison) Served(ctx context.Context, backup *kube.Reader, s *Server) error {
	types := slices.DeleteFunc(slices.Clone(s.Resources), func(r api.Resource) bool {
		outside := c.Query.Namespace != "" && len(c.Query.Types) == 0 && !r.Namespaced
		return !c.selectsType(r.Ref("", "")) || outside && r.String() != "namespaces"
	})
	unknown := func(r api.Resource) bool { return backup.TypeOf(r.Ref("", "")).Kind == "" }
	if slices.ContainsFunc(types, unknown) {
		if err := backup.Discover(ctx); err != nil { // only its objects tell where an unknown type is stored
			return err
		}
	}
	slices.SortFunc(types, func(a, b api.Resource) int {
		return cmp.Compare(backup.Key(a.Ref("", "")), backup.Key(b.Ref("", "")))
	})
	pull, stop := iter.Pull2(backup.Keys(ctx, backup.Range(c.Query)))
	defer stop()
	m := &merger{
		Comparison: c, Server: s, backup: backup, pull: pull, listed: map[string]bool{}, sets: fieldSets{},
	}
	if err := m.advanceBackup(); err != nil {
		return err
	}
	for _, r := range types {
		if err := m.mergeType(ctx, r); err != nil {
			return s.Client.Explain(err)
		}
	}
	return m.reportMissing("\xff")
}

// A merger reads a backup along with the lists of an API server, whose pages are in the order of etcd's keys.
type merger struct {
	*Comparison
	*Server
	backup *kube.Reader
	pull   func() (revision.KeyValue, error, bool)
	next   *kube.Object    // of the backup; nil at its end
	listed map[string]bool // by type; false after an error
	sets   fieldSets
}

func (m *merger) advanceBackup() error {
	for m.next = nil; m.next == nil; {
		kv, err, ok := m.pull()
		if err != nil || !ok {
			return err
		}
		m.next = objectOf(m.backup, &kv)
	}
	return nil
}

func (m *merger) mergeType(ctx context.Context, r api.Resource) error {
	if stored := m.backup.TypeOf(r.Ref("", "")).Version; slices.Contains(r.Versions, stored) {
		r.Version = stored
	}
	access := api.Access{Verb: "list", Group: r.Group, Resource: r.Resource}
	if r.Namespaced {
		access.Namespace = m.Query.Namespace
	}
	// With a label selector, an object that has lost a label would seem to be removed.
	o := api.ListOptions{Namespace: access.Namespace}
	if m.Query.Name != "" {
		o.Fields = fields.OneTermEqualSelector("metadata.name", m.Query.Name).String()
	}
	m.listed[r.String()] = true
	last := ""
	_, err := m.Client.List(ctx, r.Type, o, func(u *unstructured.Unstructured) error {
		served := kube.FromAPI(r.Type, u)
		key := m.backup.Key(served.Ref)
		if key <= last {
			return fmt.Errorf("list %s: %w", r.Type, errUnordered)
		}
		last = key
		return m.mergeObject(ctx, r, served, key)
	})
	if !isAnswer(err) {
		return err
	}
	m.listed[r.String()] = false
	m.summary.Gaps = append(m.summary.Gaps, Gap{
		Access: access, Denied: apierrors.IsForbidden(err), Reason: err.Error(), Err: m.Client.Explain(err),
	})
	return nil
}

var errUnordered = fail.Hint(errors.New("the objects are not in the order of their keys"),
	"read them from etcd instead: add --direct")

func (m *merger) mergeObject(ctx context.Context, r api.Resource, served *kube.Object, key string) error {
	if err := m.reportMissing(key); err != nil {
		return err
	}
	stored := m.next
	if stored == nil || stored.Key != key {
		return m.reportPair(nil, served)
	}
	// A custom resource keeps the version of its last write. If the server cannot convert, a note says so.
	version := metaOf(stored).GroupVersionKind().Version
	if version != r.Version && slices.Contains(r.Versions, version) && !isUntouched(stored, served) {
		r.Version = version
		if u, err := m.Client.Get(ctx, r.Type, served.Namespace, served.Name); err == nil {
			served = kube.FromAPI(r.Type, u)
		}
	}
	if err := m.reportPair(stored, served); err != nil {
		return err
	}
	return m.advanceBackup()
}

// reportMissing reports the objects of the backup before a key: the server has not listed them.
func (m *merger) reportMissing(end string) error {
	for m.next != nil && m.next.Key < end {
		if complete, tried := m.listed[m.next.Type()]; complete || !tried {
			if err := m.reportPair(m.next, nil); err != nil {
				return err
			}
		}
		if err := m.advanceBackup(); err != nil {
			return err
		}
	}
	return nil
}

func (m *merger) reportPair(stored, served *kube.Object) error {
	if !m.Selects(stored) && !m.Selects(served) {
		return nil
	}
	a, b := stored, served
	if m.First {
		a, b = b, a
	}
	d := (&comparer{m.Options, m.sets}).compareObjects(a, b)
	if d != nil && served == nil && !m.listed[stored.Type()] {
		d.Note = "the API server does not serve this type"
		// Deleting a CRD deletes its objects. Any others may still be in etcd.
		if !m.backup.TypeOf(stored.Ref).Custom || stored.Unserved() != "" {
			d.Change = Unreadable
		}
	}
	return m.record(m.backup, d)
}
