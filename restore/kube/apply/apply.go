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
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/diff"
)

type object = unstructured.Unstructured

// ErrNoObjects is returned if the query selects nothing in the backup.
var ErrNoObjects = errors.New("no objects selected")

// A NotFoundError is ErrNoObjects for one of the queries.
type NotFoundError struct{ Query kube.Query }

func (e *NotFoundError) Error() string { return ErrNoObjects.Error() }
func (e *NotFoundError) Unwrap() error { return ErrNoObjects }

// Options say which objects come back, and how.
type Options struct {
	Backup *kube.Reader
	Client *api.Client
	Query  kube.Query
	// More selects further objects by name, with the namespace and selector of Query.
	More []kube.Query
	// Objects and Releases, if there are any, select instead of the queries. A release stands for Helm's
	// records of it, and for its objects in all namespaces and in none.
	Objects  []kube.Ref
	Releases []kube.Release
	// OnlyMissing leaves all existing objects as they are. A selected namespace then stands for its contents.
	OnlyMissing bool
	// Undo, with OnlyMissing, tells the objects that were created again with other content from those that
	// are back, and names the changed ones of a release or a namespace. It also takes back what Helm has
	// written to the records that it has kept.
	Undo bool
	// KeepRollouts brings back the pods that a workload had not updated yet. AdvanceRollouts accepts that
	// they start updated. Without either, such a workload is blocked.
	KeepRollouts, AdvanceRollouts bool
	// KeepStatus gives created custom resources the status that they had.
	KeepStatus bool
	// Patience is how long Execute retries writes whose webhook comes back with the plan.
	Patience time.Duration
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
	Command func(verb string, ref kube.Ref) hint.Text
	// ReleaseCommand, if set, returns the command line that creates the missing objects of a release.
	ReleaseCommand func(kube.Release) hint.Text
	// PutCommand, if set, returns the command line that copies a key from the backup into etcd.
	PutCommand func(key string) hint.Text
	// Before, if set, returns advice that leads to the revision before a namespace's or CRD's deletion.
	Before func(ref kube.Ref) hint.Text
	// Progress, if set, is told what Execute waits for.
	Progress func(text string)
	// Rescue, if set, may act on the deletions that are under way, before the plan is made of what results.
	Rescue func(context.Context, []*Deletion) error
}

// Queries returns Query and More.
func (o Options) Queries() []kube.Query { return append([]kube.Query{o.Query}, o.More...) }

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

// An Outcome is what has become of an object, beyond its action. It is empty if there is nothing to add.
type Outcome string

// The outcomes. Wait turns Awaited into Recreated or Missing.
const (
	Exists     Outcome = "exists"
	Awaited    Outcome = "awaited"
	Recreated  Outcome = "recreated"
	Missing    Outcome = "missing"
	Replaced   Outcome = "replaced"    // needs Options.Undo
	Differs    Outcome = "differs"     // it was asked for, and is not as it was at the restore point
	NotChecked Outcome = "not-checked" // it is back without its status, and has no condition to judge it by
)

// An Item is one object of a plan. Its texts are bounded and safe to print.
type Item struct {
	Object  kube.Ref `json:"object"`
	Action  Action   `json:"action"`
	Reason  string   `json:"reason,omitempty"`
	Outcome Outcome  `json:"outcome,omitempty"`
	// Fields lead from the live object to that of the backup.
	Fields []diff.Field `json:"fields,omitempty"`
	Notes  []string     `json:"notes,omitempty"`
	Next   hint.Text    `json:"next,omitzero"`
	// Steps are commands that remove the obstacle, in their order.
	Steps []hint.Text `json:"steps,omitempty"`
	// HeldRollout reports that the item is blocked for want of KeepRollouts or AdvanceRollouts.
	HeldRollout bool `json:"held_rollout,omitempty"`
	// AwaitsCleanup reports that the item is blocked by a deletion which a returning controller would finish.
	AwaitsCleanup bool `json:"awaits_cleanup,omitempty"`
	// Unvalidated reports that no dry run is possible until another object of the plan exists.
	Unvalidated bool `json:"unvalidated,omitempty"`
	// Routine reports that the object is left out as most of its type are.
	Routine bool `json:"-"`

	origin
	of kube.Type
	// stored is nil for an object that cannot be read, and for a live volume that is only reserved.
	stored, want, live, written *object
	// needs are the items without which this one must not be written.
	needs []*Item
	// classic items are written by create or update, because server-side apply cannot do it.
	classic bool
	// ifMissing items never replace a live object. withStatus items get their stored status.
	ifMissing, withStatus bool
	// postponed is why the write has to be tried again.
	postponed string
	// overwrites is set for an item that needs no Force.
	overwrites bool
	// unowned items lack a reference to an owner that may still appear.
	unowned bool
	// statusDropped items come back, or have come back, without their status. lost ones have failed in Wait.
	statusDropped, lost bool
}

// A Plan lists objects in the order in which they are written.
type Plan struct {
	Items []*Item `json:"objects"`
	// Warnings concern data that does not come back, and are to be shown first.
	Warnings []string `json:"warnings,omitempty"`
	// EmptyReleases are the selected releases of which only the records can come back.
	EmptyReleases []kube.Release `json:"empty_releases,omitempty"`

	Options `json:"-"`
	served  *api.Discovery
	index   map[kube.Ref]*Item
	// byUID has the items by their UID in the backup, and owned all objects of the backup that have owners.
	byUID map[types.UID]*Item
	owned map[kube.Ref]bool
	// waited is the part of Patience that Execute has used.
	waited time.Duration
}

// With returns the items that have one of the actions.
func (p *Plan) With(actions ...Action) []*Item {
	return p.where(func(it *Item) bool { return it.hasAction(actions...) })
}

// WithOutcome returns the left-out items that have one of the outcomes.
func (p *Plan) WithOutcome(outcomes ...Outcome) []*Item {
	return p.where(func(it *Item) bool { return slices.Contains(outcomes, it.Outcome) })
}

func (p *Plan) where(keep func(*Item) bool) []*Item {
	return slices.DeleteFunc(slices.Clone(p.Items), func(it *Item) bool { return !keep(it) })
}

func (it *Item) hasAction(actions ...Action) bool { return slices.Contains(actions, it.Action) }

func (it *Item) decide(a Action, reason string, next hint.Text) {
	it.Action, it.Reason, it.Next = a, printable(reason), next.Reword(term.Clean)
}

func (it *Item) addNotes(notes ...string) {
	for _, n := range notes {
		if n = printable(n); !slices.Contains(it.Notes, n) {
			it.Notes = append(it.Notes, n)
		}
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

func (p *Plan) kubectl(verb string, ref kube.Ref, flags ...string) hint.Text {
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
	o := diff.Options{Secrets: p.ShowSecrets}
	return diff.Fields(diff.DeclaredPart(before), diff.DeclaredPart(after), o)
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
	pods        = builtIn("", "Pod", true)
	services    = builtIn("", "Service", true)
	accounts    = builtIn("", "ServiceAccount", true)
	definitions = builtIn("apiextensions.k8s.io", "CustomResourceDefinition", false)
)

func (it *Item) hasType(t kube.Type) bool { return it.Object.Is(t.Group, t.Resource) }
