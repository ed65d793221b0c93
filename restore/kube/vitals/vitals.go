package vitals

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

// Options configure a Monitor.
type Options struct {
	Client *api.Client
	Backup interface {
		Objects(context.Context, kube.Query) iter.Seq2[*kube.Object, error]
	}
	// Revision is the restore point, and NewRevision the revision at which the restored etcd started.
	Revision, NewRevision int64
	// PodCanary is the image of a pod to start. If it is empty, no pod is created.
	PodCanary string
	// AccountKeys are the files of --service-account-key-file at the time of the backup, in PEM.
	AccountKeys [][]byte
	// Servers returns a client of each API server that answers. Their keys and versions can differ. If it is
	// nil or returns none, Client stands for all.
	Servers func() []*api.Client
	// Accepted reports whether an object need not converge if it had not in the backup. It may be nil.
	Accepted func(kube.Ref) bool
}

// A Round is the result of running every check once.
type Round struct {
	Findings []converge.Finding `json:"findings"`
	Kinds    []Kind             `json:"kinds"`
	Nodes    []Node             `json:"nodes"`
	Pods     Pods               `json:"pods"`
}

// A Kind counts the objects of one kind by their state.
type Kind struct {
	Kind    string `json:"kind"`
	Done    int    `json:"done"`
	Waiting int    `json:"waiting"`
	Failed  int    `json:"failed"`
}

// A Node is the state of one node.
type Node struct {
	Name    string `json:"name"`
	Ready   string `json:"ready"` // as the API claims: True, False or Unknown
	Version string `json:"version"`
	// Heartbeat is "alive", "waiting", "stopped" (after the restore) or "none" (since the restore).
	Heartbeat string `json:"heartbeat"`
	Pods      int    `json:"pods"`
	// Orphans counts the pods that the kubelet runs and the API does not know. It is valid if Inspected.
	Orphans        int  `json:"orphans"`
	Inspected      bool `json:"inspected"`
	RestartKubelet bool `json:"restart_kubelet"`
}

// Pods counts what became of the pods that ran at the time of the backup. Static pods are left out.
type Pods struct {
	Kept      int `json:"kept"`      // same UID and restart count
	Replaced  int `json:"replaced"`  // same name, new UID
	Restarted int `json:"restarted"` // same UID, different restart count
	Gone      int `json:"gone"`
}

// A Monitor keeps what checks need from one round to the next. It is not safe for concurrent use.
type Monitor struct {
	options  Options
	cluster  *cluster
	canaries *CanarySet
	tokens   []token
	backedUp authorities
}

// A cluster is everything that has been observed. Its methods judge it, without I/O.
type cluster struct {
	env          converge.Env
	backup, live inventory
	accepted     func(kube.Ref) bool
	// backupTime is the last renewal of a control plane lease in the backup.
	backupTime time.Time
	// unread has the types whose list has failed in this round.
	unread map[string]bool
	// floor is the revision above which a write has happened after the restore.
	floor    int64
	leases   map[kube.Ref]*pulse
	kubelets map[string]*kubeletView
	// started and now are readings of this machine's clock.
	started, now time.Time
}

// IsCanary reports whether an object is a canary or lies in a canary's namespace.
func IsCanary(ref kube.Ref) bool { return isCanaryRef(ref) }

// New reads the leases and then the backup. Call it early: a lease proves nothing until it is seen to move.
// An API server that does not answer yet is not an error.
func New(ctx context.Context, o Options) (*Monitor, error) {
	env := converge.Env{Kubectl: o.Client.Kubectl}
	m := &Monitor{
		options: o, cluster: newCluster(env, max(o.Revision, o.NewRevision), time.Now()),
		canaries: NewCanarySet(o.Client, o.PodCanary),
	}
	m.cluster.accepted = o.Accepted
	first, cancel := context.WithTimeout(ctx, 5*time.Second)
	m.readLeases(first) // Round reports what cannot be read
	cancel()
	if err := errors.Join(m.readBackup(ctx), m.readBackedUpAuthorities(ctx)); err != nil {
		return nil, fmt.Errorf("read the objects of the backup: %w", err)
	}
	return m, nil
}

func newCluster(env converge.Env, floor int64, now time.Time) *cluster {
	return &cluster{
		env: env, floor: floor, started: now, now: now, backup: inventory{}, live: inventory{},
		unread: map[string]bool{}, leases: map[kube.Ref]*pulse{}, kubelets: map[string]*kubeletView{},
	}
}

// Round runs every check once. A check that cannot run yields a finding that blocks.
func (m *Monitor) Round(ctx context.Context, d *api.Discovery) Round {
	c := m.cluster
	clear(c.unread)
	var canaries, accounts, webhooks, skew []converge.Finding
	var wg sync.WaitGroup
	servers := m.servers()
	wg.Go(func() { canaries = m.canaries.Check(ctx, d) })
	wg.Go(func() { accounts = m.checkAccounts(ctx, servers) })
	unread := m.refresh(ctx, d)
	wg.Go(func() { webhooks = m.checkWebhooks(ctx) })
	wg.Go(func() { skew = m.checkVersions(ctx, servers) })
	m.inspectKubelets(ctx)
	wg.Wait()
	// Leases come last. A leader that has answered a canary has written its lease by now.
	unread = append(unread, m.readLeases(ctx)...)

	r := c.judge(canaries, webhooks)
	trust := m.checkAuthorities(ctx, r.Nodes) // after the canaries: the controller manager runs by now
	r.Findings = abridge(slices.Concat(r.Findings, unread, canaries, accounts, webhooks, skew, trust))
	return r
}

// Close removes the canaries. It does so even if ctx is canceled.
func (m *Monitor) Close(ctx context.Context) error { return m.canaries.Close(ctx) }

func (m *Monitor) servers() []*api.Client {
	if m.options.Servers != nil {
		if all := m.options.Servers(); len(all) > 0 {
			return all
		}
	}
	return []*api.Client{m.options.Client}
}

func (c *cluster) judge(canaries, webhooks []converge.Finding) Round {
	leaders := c.judgeLeaders(canaries)
	table, nodes := c.judgeNodes()
	kinds, objects := c.judgeObjects(slices.Concat(leaders, nodes, webhooks))
	pods, kept := c.countPods()
	all := slices.Concat(leaders, nodes, objects, kept)
	return Round{Findings: all, Kinds: kinds, Nodes: table, Pods: pods}
}

// abridge sorts findings, and replaces the tail of a long series by its length.
func abridge(all []converge.Finding) []converge.Finding {
	const maxBlocking, maxOthers = 100, 10
	type series struct {
		check     string
		state     converge.State
		component converge.Component
	}
	converge.SortFindings(all)
	total, seen := map[series]int{}, map[series]int{}
	for _, f := range all {
		total[series{f.Check, f.State, f.Component}]++
	}
	var out []converge.Finding
	for _, f := range all {
		s, limit := series{f.Check, f.State, f.Component}, maxOthers
		if f.State.Blocks() {
			limit = maxBlocking
		}
		if seen[s]++; seen[s] > limit {
			continue
		}
		f = f.Clean()
		if seen[s] == limit && total[s] > limit {
			f.Evidence = append(f.Evidence,
				"not listed: "+term.Counted(total[s]-limit, "similar finding", "similar findings"))
		}
		out = append(out, f)
	}
	return out
}

// unanswered returns the finding for a request that has failed. The action is named as RBAC names it.
func (m *Monitor) unanswered(check, action string, err error) converge.Finding {
	f := converge.Finding{
		Check: check, State: converge.Waiting, Component: converge.APIServer, Message: "cannot " + action,
		Evidence: []string{err.Error()}, Next: m.options.Client.Kubectl("get", "--raw", "/readyz?verbose"),
	}
	if apierrors.IsForbidden(err) {
		f.State, f.Message = converge.NotChecked, "permission denied: "+f.Message
		f.Next = m.options.Client.Kubectl("auth", "can-i", "--list")
	}
	return f
}

// passed returns the finding of a check that has positive evidence.
func passed(check string, c converge.Component, message string) converge.Finding {
	return converge.Finding{Check: check, State: converge.OK, Component: c, Message: message}
}

// excuse turns the finding of a fault that the backup already had into a note.
func excuse(f converge.Finding) converge.Finding {
	f.State, f.Message = converge.Note, f.Message+" (as in the backup)"
	return f
}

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
