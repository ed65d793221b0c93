// Package apply brings objects of a backup back into the running cluster, through its API server.
//
// Making a plan changes nothing. Executing it deletes no object, takes no volume from another claim, and
// overwrites nothing that has changed since the plan was made. No state is kept outside the cluster: after an
// interruption, a new plan contains the remaining work.
package apply

import (
	"context"
	"errors"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/apply/prepare"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/diff"
)

type object = unstructured.Unstructured

// ErrNoObjects is returned if the query selects nothing in the backup.
var ErrNoObjects = errors.New("no objects selected")

// Options say which objects come back, and how.
type Options struct {
	Backup *kube.Reader
	Client *api.Client
	Query  kube.Query
	// Into replaces the namespace of the query.
	Into string
	// Force overwrites and removes fields that were set after the restore point.
	Force bool
	// Partial applies the other objects although some cannot be applied.
	Partial bool
	// ResumeCronJobs leaves CronJobs active although they are due.
	ResumeCronJobs bool
	// NewVolumes gives a claim an empty volume if it cannot have its own.
	NewVolumes  bool
	ShowSecrets bool
	// Command returns the command line of `steward kube apply` or `history` for one object of the backup.
	Command func(verb string, ref kube.Ref) string
}

// WholeNamespace reports whether all objects of one namespace are selected.
func (o Options) WholeNamespace() bool {
	return len(o.Query.Types) == 0 && o.Query.Selector.Empty() && o.Query.Namespace != ""
}

// An Action is what happens to an object.
type Action string

// The actions. Only Execute sets Failed and Pending.
const (
	Created   Action = "created"
	Changed   Action = "changed"
	Unchanged Action = "unchanged"
	LeftOut   Action = "left-out"
	Conflict  Action = "conflict" // needs Options.Force
	Blocked   Action = "blocked"  // cannot be applied, even by force
	Failed    Action = "failed"
	Pending   Action = "pending" // the execution ended before the write was confirmed
)

// An Item is one object of a plan. Its texts are bounded and safe to print.
type Item struct {
	Object kube.Ref `json:"object"`
	Action Action   `json:"action"`
	Reason string   `json:"reason,omitempty"`
	// Fields lead from the live object to that of the backup.
	Fields []diff.Field `json:"fields,omitempty"`
	Notes  []string     `json:"notes,omitempty"`
	Next   string       `json:"next,omitempty"`
	// Unvalidated reports that no dry run is possible until another object of the plan exists.
	Unvalidated bool `json:"unvalidated,omitempty"`
	// Routine reports that the object is left out as most of its type are.
	Routine bool `json:"-"`

	of kube.Type
	// stored is nil for a live volume that is only reserved for a claim.
	stored, want, live, written *object
	// needs are the items without which this one must not be written.
	needs []*Item
	// classic items are written by create or update, because server-side apply cannot do it.
	classic bool
}

// A Plan lists objects in the order in which they are written.
type Plan struct {
	Items []*Item `json:"objects"`
	// Warnings concern the data of volumes, and are to be shown first.
	Warnings []string `json:"warnings,omitempty"`

	Options `json:"-"`
	served  *api.Discovery
}

// With returns the items that have one of the actions.
func (p *Plan) With(actions ...Action) []*Item {
	return slices.DeleteFunc(slices.Clone(p.Items), func(it *Item) bool { return !it.hasAction(actions...) })
}

func (it *Item) hasAction(actions ...Action) bool { return slices.Contains(actions, it.Action) }

func (it *Item) decide(a Action, reason, next string) {
	it.Action, it.Reason, it.Next = a, printable(reason), term.Clean(next)
}

func (it *Item) addNotes(notes ...string) {
	for _, n := range notes {
		it.Notes = append(it.Notes, printable(n))
	}
}

// unmetNeed returns why an item must not be written, or "".
func (it *Item) unmetNeed() string {
	for _, other := range it.needs {
		if other.hasAction(Blocked, Failed) && (other.live == nil || other.stored == nil) {
			return "needs " + other.Object.String()
		}
	}
	return ""
}

// printable bounds a text. It keeps the end, where the server's errors state their cause.
func printable(text string) string {
	const half = 250
	if len(text) > 2*half {
		text = strings.ToValidUTF8(text[:half]+" ... "+text[len(text)-half:], "")
	}
	return term.Clean(strings.Join(strings.Fields(text), " "))
}

func (p *Plan) kubectl(verb string, ref kube.Ref, flags ...string) string {
	return converge.Env{Kubectl: p.Client.Kubectl}.Command(verb, ref, flags...)
}

// getLive returns an object of the cluster, or nil if it does not exist.
func (p *Plan) getLive(ctx context.Context, t kube.Type, ref kube.Ref) (*object, error) {
	u, err := p.Client.Get(ctx, t, ref.Namespace, ref.Name)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return u, err
}

func (p *Plan) differences(before, after *object) []diff.Field {
	return diff.Fields(prepare.Content(before), prepare.Content(after), diff.Options{Secrets: p.ShowSecrets})
}

func (p *Plan) sameContent(a, b *object) bool { return len(p.differences(a, b)) == 0 }

// concurrency is the number of requests in flight.
const concurrency = 8

// forEach calls f concurrently. After an error it starts no further call, and lets the running ones end.
func forEach(ctx context.Context, items []*Item, f func(context.Context, *Item) error) error {
	group, failed := errgroup.WithContext(ctx)
	group.SetLimit(concurrency)
	for _, it := range items {
		group.Go(func() error {
			if err := failed.Err(); err != nil {
				return err
			}
			return f(ctx, it)
		})
	}
	return group.Wait()
}

func builtIn(group, kind string, namespaced bool) kube.Type {
	return kube.Type{
		Group: group, Version: "v1", Kind: kind, Resource: strings.ToLower(kind) + "s",
		Namespaced: namespaced,
	}
}

const rbacGroup = "rbac.authorization.k8s.io"

var (
	namespaces  = builtIn("", "Namespace", false)
	volumes     = builtIn("", "PersistentVolume", false)
	claims      = builtIn("", "PersistentVolumeClaim", true)
	services    = builtIn("", "Service", true)
	accounts    = builtIn("", "ServiceAccount", true)
	definitions = builtIn("apiextensions.k8s.io", "CustomResourceDefinition", false)
)

func (it *Item) hasType(t kube.Type) bool { return it.Object.Is(t.Group, t.Resource) }
