package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/verify"
	"etcd-steward/restore/kube/vitals"
	"etcd-steward/restore/planner"
)

// Options are the options that `kube verify` shares with the restores that end with it.
type Options struct {
	Wait time.Duration
	API  api.Options
}

// NewOptions returns the defaults.
func NewOptions() Options { return Options{Wait: 10 * time.Minute} }

// A Request describes the restore to verify. What it leaves out is taken from the repository.
type Request struct {
	Options
	Objects source.Objects
	At      point.Point
	// NewRevision is the revision after the bump.
	NewRevision int64
	// Restored is a time before the first API server was started.
	Restored time.Time
	// Client is chosen by API if it is nil. Printed commands name the kubeconfig of API in either case.
	Client *api.Client
	// APIServers replace the API servers of the backup.
	APIServers []string
	// Bump is what a restore that steward has not made has added to the revision.
	Bump int64
	// Accept has the changes that are intended. PodCanary is an image to run a pod of.
	Accept    []string
	PodCanary string
	// ControlPlaneOnly waits only for the API servers, the controller manager and the scheduler. It is for a
	// cluster whose workers cannot reach it until a person has changed them.
	ControlPlaneOnly bool
}

// Operation is that of [Verify].
var Operation = session.Operation{Command: "kube verify", Infer: true}

// Verify waits until a restored cluster has reconciled, and prints the report.
func Verify(ctx context.Context, s *session.Session, v Request) (err error) {
	if v.ControlPlaneOnly {
		v.Accept = []string{"all"}
	}
	o := verify.Options{Client: v.Client, Wait: v.Wait, APIServers: v.APIServers, PodCanary: v.PodCanary}
	if o.Client == nil {
		if o.Client, err = api.Connect(v.API); err != nil {
			return err
		}
	}
	for _, address := range o.APIServers {
		if _, err := o.Client.At(address); err != nil {
			return s.Usage("--api-server: %w", err)
		}
	}
	ctx, cache := source.ShareReads(ctx, s)
	defer cache.Close()
	stored, err := v.Objects.OpenRepo(ctx, s, &source.Request{Use: source.Reading})
	if err != nil {
		return err
	}
	objects, err := v.openRestore(ctx, s, stored, &o)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, objects.Close()) }()
	o.Backup, o.Scratch, o.Command = objects.Reader, stored.View.Scratch, v.commandsAt(s, o.Restore)
	o.Accepted, err = verify.ParseAccepted(v.Accept, func(name string) (kube.Type, error) {
		if t, err := objects.Resolve(name); err == nil || objects.Discover(ctx) != nil {
			return t, err
		}
		return objects.Resolve(name)
	})
	if err != nil {
		return s.Usage("--accept %w", err)
	}
	// The keys that count are those that signed the tokens of the pods that kept running.
	if r := stored.View.Repo; r != nil {
		o.AccountKeys, err = verify.AccountKeys(ctx, kit.StoreOf(r.Documents()), stored.View.Identities,
			o.Restore.Time)
	}
	if err != nil {
		s.Warn("cannot read the service account keys from the node kits: %v", err)
	}
	if v.ControlPlaneOnly {
		return awaitControlPlane(ctx, s, o)
	}
	return runVerify(ctx, s, o)
}

// commandsAt returns a function that completes `steward kube` commands with a restore point, and with the
// flags of this call that they need.
func (v *Request) commandsAt(c *session.Session, at verify.Restore,
) func(string, kube.Ref, ...string) hint.Text {
	flag := func(name, value string) []string { return c.Words(session.Valued(name, value)) }
	history := v.Objects.File.Args()
	if history == nil {
		history = []string{"--timeline", at.Timeline.String()}
	}
	source := slices.Concat(history, []string{"--to-revision", fmt.Sprint(at.Revision)},
		c.StoreArgs(),
		c.Retype("identity", "trust", "allow-unsigned", "etcd-prefix"),
		flag("without-segment", v.At.Without))
	server := append(flag("kubeconfig", v.API.Kubeconfig), flag("context", v.API.Context)...)
	return func(verb string, object kube.Ref, flags ...string) hint.Text {
		own := flag("encryption-config", v.Objects.EncryptionConfig)
		switch verb {
		case "verify":
			own = slices.Concat(server, c.Retype("restored-at", "bump-revision", "api-server", "accept"))
		case "apply":
			own = slices.Concat(server, own)
		}
		return hint.F("{steward kube %s %s %s %s %s}", verb, object.Words(), flags, source, own)
	}
}

// completeResult returns a copy whose commands have the shared flags of this call.
func completeResult(c *session.Session, r verify.Result) *verify.Result {
	r.Findings = slices.Clone(r.Findings)
	for i, f := range r.Findings {
		r.Findings[i].Next = c.Complete(f.Next)
	}
	return &r
}

// runVerify shows the rounds, then the last result, also after Ctrl-C.
func runVerify(ctx context.Context, c *session.Session, o verify.Options) error {
	c.Note("verifying %s for up to %s", o.Client.Server(), term.Age(o.Wait))
	events, log := newVerifyEvents(c.Stdout), &verifyLog{}
	var screen *term.Screen
	o.Progress = func(r *verify.Result) error {
		r = completeResult(c, *r)
		if c.JSON() {
			return events.Round(r)
		}
		if r.Round == 1 {
			screen, _ = term.NewScreen(c.Stderr)
		}
		if screen != nil {
			text := verifyLivePage(r, o.Wait)
			return screen.Draw(text, hint.Plain(text).Whole()...)
		}
		return c.PrintTo(c.Stderr, func(p *term.Page) { log.Print(p, r) })
	}
	result, err := verify.Run(ctx, o)
	if screen != nil {
		screen.Close()
	}
	if result == nil {
		return err
	}
	if result = completeResult(c, *result); c.JSON() {
		err = cmp.Or(err, events.Result(result))
	} else {
		err = cmp.Or(err, c.PrintTo(c.Stdout, func(p *term.Page) { printVerifyReport(p, result) }))
	}
	if err != nil || result.Reconciled {
		return err
	}
	return session.Wanting(blockingCauses(result.Findings)[0].Next, "the cluster is not verified as reconciled: %s",
		tallyBlocking(result))
}

// NamesPoint reports whether the restore point is not left to the records.
func (v *Request) NamesPoint() bool { return v.At != point.Point{Without: v.At.Without} }

// openRestore fetches the restore point, and sets o.Restore and o.Etcd. The caller must close the result.
func (v *Request) openRestore(ctx context.Context, s *session.Session, stored *keys.Repo,
	o *verify.Options,
) (*keys.Objects, error) {
	var running object.ClusterID
	var etcd *verify.Etcd
	access, unreachable := s.Access()
	if unreachable == nil {
		access.Timeout = keys.LiveTimeout
		if etcd, unreachable = verify.FindEtcd(ctx, access.Credentials(), access.Endpoints); etcd != nil {
			running = etcd.ID
		}
	}
	var records []repo.Successor
	if r := stored.View.Repo; r != nil {
		// The records of new masters have no trusted signature yet. The cluster must bear a record out.
		signed, claimed, _, err := r.Successors(ctx)
		if err != nil {
			return nil, err
		}
		records = slices.Concat(signed, claimed)
	}
	l, err := v.locateRestored(ctx, stored,
		verify.ChooseRecord(records, running, func(repo.Successor) bool { return true }))
	if err != nil {
		return nil, err
	}
	shown := l.Resolved()
	shown.Current = object.Timeline{} // after a restore, another timeline always continues
	s.NotePoint("", shown)
	objects, err := stored.OpenObjects(ctx, l)
	if err != nil {
		return nil, err
	}
	if etcd != nil {
		key := objects.Key(kube.Ref{Resource: "namespaces", Name: "kube-system"})
		if modified, _, err := etcd.Read(ctx, key); err == nil && modified == 0 {
			running, unreachable = 0, fmt.Errorf("cluster %s has no key %s", etcd.ID, key)
		} else {
			o.Etcd = etcd.Read
		}
	}
	if unreachable != nil {
		s.Note("API servers are not compared with etcd itself: %v", unreachable)
	}
	o.Restore = v.describeRestore(l, records, running)
	o.Map, err = planner.MapFrom(s.StateDir(), l.Snapshot)
	if err != nil && !errors.Is(err, fs.ErrPermission) { // only root has restored a kit
		s.Warn("%v", err)
	}
	return objects, nil
}

// locateRestored locates the point that was named, else that of a record, else the newest.
func (v *Request) locateRestored(ctx context.Context, stored *keys.Repo, record *repo.Successor,
) (*point.Located, error) {
	locate := func(p point.Point) (*point.Located, error) {
		p.Without = v.At.Without
		return stored.Locate(ctx, p)
	}
	if record == nil ||
		v.NamesPoint() && v.At != (point.Point{Revision: record.Revision, Without: v.At.Without}) {
		return locate(v.At)
	}
	l, err := locate(point.Point{ID: record.From, Revision: record.Revision})
	if err != nil { // that snapshot may have been pruned
		l, err = locate(point.Point{Timeline: record.Timeline, Revision: record.Revision})
	}
	if err != nil {
		return nil, fmt.Errorf("locate the point that the cluster was restored to: %w", err)
	}
	return l, nil
}

// describeRestore combines what the caller knows with the records.
func (v *Request) describeRestore(l *point.Located, records []repo.Successor,
	running object.ClusterID,
) verify.Restore {
	at := verify.Restore{
		Timeline: l.Timeline, Revision: int64(l.Revision), Time: v.Restored, Running: running,
	}
	at.NewRevision = max(v.NewRevision, at.Revision+v.Bump)
	if !v.Restored.IsZero() {
		return at
	}
	if at.Record = verify.ChooseRecord(records, running, at.IsPointOf); at.Record != nil {
		at.Time, at.NewRevision = at.Record.Restored, max(at.NewRevision, int64(at.Record.NewRevision))
	}
	return at
}

var errControlPlaneWorks = errors.New("the control plane works")

func awaitControlPlane(ctx context.Context, c *session.Session, o verify.Options) error {
	c.Note("kube verify: checking the control plane at %s for up to %s", o.Client.Server(), term.Age(o.Wait))
	var open []converge.Finding
	o.Progress = func(r *verify.Result) error {
		open = controlPlaneProblems(r.Findings)
		if len(open) == 0 {
			return errControlPlaneWorks
		}
		return nil
	}
	_, err := verify.Run(ctx, o)
	switch {
	case errors.Is(err, errControlPlaneWorks):
		return nil
	case err != nil:
		return err
	}
	return controlPlaneError(open)
}

func controlPlaneError(open []converge.Finding) error {
	var messages []string
	for _, f := range open {
		subject := strings.TrimSpace(string(f.Component) + " " + cmp.Or(f.Object.String(), f.Node))
		messages = append(messages, subject+": "+f.Message)
	}
	return session.Wanting(open[0].Next, "%s", strings.Join(messages, "; "))
}

// controlPlaneProblems leaves out the findings about nodes, workloads and other objects of the cluster.
func controlPlaneProblems(all []converge.Finding) []converge.Finding {
	parts := []converge.Component{
		converge.Etcd, converge.APIServer, converge.ControllerManager, converge.Scheduler,
	}
	return slices.DeleteFunc(converge.Blocking(all), func(f converge.Finding) bool {
		isOwn := f.Object == kube.Ref{} || f.Object.Resource == "leases" || vitals.IsCanary(f.Object)
		return !isOwn || !slices.Contains(parts, f.Component)
	})
}
