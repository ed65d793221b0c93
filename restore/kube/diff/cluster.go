package diff

import (
	"cmp"
	"context"
	"maps"
	"runtime"
	"slices"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
)

// A Comparison compares two states of a cluster, once. It holds a bounded number of objects.
type Comparison struct {
	Options
	// Query selects the objects that match on either side. A namespace without types includes the Namespace.
	Query kube.Query
	// Events and Leases include these types, which change all the time. Naming them in Query does that too.
	Events, Leases bool
	// Each is called for every object that differs, in the order of etcd's keys.
	Each func(*Object) error

	summary Summary
	groups  map[kube.Ref]*Group
}

// Counts are numbers of objects by their change.
type Counts struct {
	Added      int `json:"added"`
	Removed    int `json:"removed"`
	Changed    int `json:"changed"`
	Moved      int `json:"moved"`
	Unreadable int `json:"unreadable"`
}

// Sum returns the number of objects that differ, or may differ.
func (c *Counts) Sum() int { return c.Added + c.Removed + c.Changed + c.Moved + c.Unreadable }

func (c *Counts) countChange(change Change) {
	switch change {
	case Added:
		c.Added++
	case Removed:
		c.Removed++
	case Moved:
		c.Moved++
	case Unreadable:
		c.Unreadable++
	default:
		c.Changed++
	}
}

// A Group counts the objects of one kind in one namespace.
type Group struct {
	Namespace string `json:"namespace,omitempty"`
	Type      string `json:"type"`
	Kind      string `json:"kind,omitempty"`
	Counts
}

// A Summary is the result of a Comparison.
type Summary struct {
	// Compared is the number of selected objects, on either side.
	Compared int    `json:"compared"`
	Total    Counts `json:"total"`
	// Groups are sorted by namespace and type.
	Groups []*Group `json:"groups"`
	// Gaps are the types that an API server did not list.
	Gaps []Gap `json:"not_compared,omitempty"`
}

// maxGroups bounds a summary. Further objects are counted in one group of the type "(other)".
const maxGroups = 100_000

// Summary returns what has been found.
func (c *Comparison) Summary() *Summary {
	c.summary.Groups = slices.AppendSeq([]*Group{}, maps.Values(c.groups))
	slices.SortFunc(c.summary.Groups, func(a, b *Group) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Type, b.Type))
	})
	return &c.summary
}

// Stored compares two states as etcd stores them. Both must have the same prefix, and a Decrypter that is
// safe for concurrent use.
func (c *Comparison) Stored(ctx context.Context, before, after *kube.Reader) error {
	never := func(_, _ *revision.KeyValue) bool { return false } // equal objects are counted too
	p := &pipeline{options: c.Options, report: func(d *Object) error { return c.record(after, d) }}
	for pair, err := range query.Diff(before.Keys(ctx, before.Range(c.Query)),
		after.Keys(ctx, after.Range(c.Query)), never) {
		if err != nil {
			return err
		}
		a, b := objectOf(before, pair.Before), objectOf(after, pair.After)
		switch {
		case !c.Selects(a) && !c.Selects(b):
		case a != nil && b != nil && isUntouched(a, b): // most are, and need no copy
			c.summary.Compared++
		default:
			if err := p.addPair(ctx, [2]*kube.Object{a, b}); err != nil {
				return err
			}
		}
	}
	return p.startBatch(ctx, 0)
}

func objectOf(r *kube.Reader, kv *revision.KeyValue) (o *kube.Object) {
	if kv != nil {
		o, _ = r.Object(*kv)
	}
	return o
}

// Selects reports whether an object, which may be nil, is part of the comparison.
func (c *Comparison) Selects(o *kube.Object) bool {
	if o == nil || o.Internal() || !c.selectsType(o.Ref) {
		return false
	}
	q := c.Query
	if len(q.Types) == 0 && o.Is("", "namespaces") && o.Name == q.Namespace {
		q.Namespace = ""
	}
	return q.Matches(o)
}

func (c *Comparison) selectsType(r kube.Ref) bool {
	switch {
	case len(c.Query.Types) > 0:
		return slices.ContainsFunc(c.Query.Types, func(t kube.Type) bool { return r.Is(t.Group, t.Resource) })
	case r.Is("", "events"):
		return c.Events
	case r.Group == "coordination.k8s.io":
		return c.Leases
	}
	return true
}

// record counts a result of compareObjects, and reports it unless it is nil.
func (c *Comparison) record(types *kube.Reader, d *Object) error {
	if c.summary.Compared++; d == nil {
		return nil
	}
	if c.groups == nil {
		c.groups = map[kube.Ref]*Group{}
	}
	d.Kind = cmp.Or(d.Kind, types.TypeOf(d.Ref).Kind)
	in, kind := kube.Ref{Group: d.Group, Resource: d.Resource, Namespace: d.Namespace}, d.Kind
	if c.groups[in] == nil && len(c.groups) >= maxGroups {
		in, kind = kube.Ref{Resource: "(other)"}, ""
	}
	if c.groups[in] == nil {
		c.groups[in] = &Group{Namespace: in.Namespace, Type: in.Type(), Kind: excerpt(kind, 0, maxName)}
	}
	c.groups[in].countChange(d.Change)
	c.summary.Total.countChange(d.Change)
	return c.Each(d)
}

// A batch is full at either bound. At most maxRunning are compared at once.
const maxPairs, maxBytes, maxRunning = 256, 1 << 20, 4

// A batch is pairs of objects that one goroutine compares.
type batch struct {
	pairs [][2]*kube.Object
	bytes int
}

// A pipeline compares pairs on several cores, and reports the results in the order of the pairs.
type pipeline struct {
	options Options
	report  func(*Object) error
	filling batch
	running []chan []*Object // the oldest first
}

// addPair queues copies of two objects, one of which may be nil.
func (p *pipeline) addPair(ctx context.Context, pair [2]*kube.Object) error {
	for i, o := range pair {
		if o != nil {
			pair[i], p.filling.bytes = o.Clone(), p.filling.bytes+o.Size
		}
	}
	p.filling.pairs = append(p.filling.pairs, pair)
	if len(p.filling.pairs) < maxPairs && p.filling.bytes < maxBytes {
		return nil
	}
	return p.startBatch(ctx, min(runtime.GOMAXPROCS(0), maxRunning))
}

// startBatch compares the queued pairs, and reports results until no more than some batches are running.
func (p *pipeline) startBatch(ctx context.Context, running int) error {
	pairs, result := p.filling.pairs, make(chan []*Object, 1)
	p.filling, p.running = batch{}, append(p.running, result)
	go func() {
		c, found := comparer{p.options, fieldSets{}}, make([]*Object, len(pairs))
		for i, pair := range pairs {
			found[i] = c.compareObjects(pair[0], pair[1])
		}
		result <- found
	}()
	for ; len(p.running) > running; p.running = p.running[1:] {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case found := <-p.running[0]:
			for _, d := range found {
				if err := p.report(d); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
