package kubecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/source"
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

// ReconcileOptions are the options that `kube verify` shares with the restores that end with it.
type ReconcileOptions struct {
	Wait time.Duration
	API  api.Options
}

// NewReconcileOptions returns the defaults.
func NewReconcileOptions() ReconcileOptions { return ReconcileOptions{Wait: 10 * time.Minute} }

// Flags returns --wait, --kubeconfig and --context.
func (o *ReconcileOptions) Flags() []*command.Flag {
	wait := command.Duration(&o.Wait, "wait", "wait this `DURATION` for Kubernetes").DefaultText("10m")
	return append([]*command.Flag{wait}, apiFlags(&o.API)...)
}

// A ReconcileRequest describes the restore to verify. What it leaves out is taken from the repository.
type ReconcileRequest struct {
	ReconcileOptions
	Objects ObjectOptions
	At      point.Point
	// NewRevision is the revision after the bump.
	NewRevision int64
	// Restored is a time before the first API server was started.
	Restored time.Time
	// Client is chosen by API if it is nil. Printed commands name the kubeconfig of API in either case.
	Client *api.Client
	// APIServers replace the API servers of the backup.
	APIServers []string
}

// Reconcile waits until a restored cluster has reconciled, and prints the report.
func Reconcile(ctx context.Context, s *command.Session, r ReconcileRequest) error {
	return (&verifyOptions{ReconcileRequest: r}).reconcile(ctx, s)
}

type verifyOptions struct {
	ReconcileRequest
	point            command.PointOptions
	accept           []string
	podCanary        string
	controlPlaneOnly bool
	// These describe a restore that steward has not made. bump is the number in bumpRevision.
	restoredAt, bumpRevision string
	bump                     int64
}

func verifyCommand() *command.Spec {
	v := &verifyOptions{ReconcileRequest: ReconcileRequest{ReconcileOptions: NewReconcileOptions()}}
	return &command.Spec{
		Name: "verify", Summary: "check that Kubernetes has reconciled after a restore",
		Help: "Checks API servers, objects, workloads and nodes until all pass or --wait ends.",
		Details: `Checks that every API server serves the restored data, that the objects are those of the restore
point, that workloads have converged, and that controllers and nodes are alive. Each problem is attributed
to a component. The checks are repeated, so you can fix things meanwhile.

The restore point is the one that the running cluster was restored to. The API servers are taken from the
endpoints and the backup. The only writes are canaries, which are removed again. --accept takes
TYPE[/NAMESPACE]/NAME, TYPE, manager=NAME or all.

   steward kube verify --accept manager=argocd-controller
   steward kube verify --id BACKUP --restored-at -20m    # after etcdutl

Exits with 0 if the cluster has reconciled, with 3 if a check has failed, is waiting or could not run, and
with 4 if the kubeconfig is for another cluster.` + apiDetails + objectDetails,
		Examples: []string{"steward kube verify --identity steward-identity.txt"},
		Flags: slices.Concat(v.Flags(), []*command.Flag{
			command.List(&v.APIServers, "api-server", "`HOST:PORT` of each API server").DefaultText("detected"),
			command.List(&v.accept, "accept", "intended `CHANGES`, as in TYPE/NAME or manager=NAME"),
			command.String(&v.podCanary, "pod-canary", "also run a pod of this `IMAGE`"),
			command.String(&v.restoredAt, "restored-at", "`TIME` of a restore that steward has no record of"),
			command.String(&v.bumpRevision, "bump-revision", "`NUMBER` that such a restore added to the revision"),
		}, v.point.Flags(), v.Objects.Flags()),
		Uses: command.Reading | command.Etcd | command.Spool, Infer: true,
		Run: v.run,
	}
}

func (v *verifyOptions) run(ctx context.Context, s *command.Session) (err error) {
	if v.At, err = v.point.Point(s.Call); err != nil {
		return err
	}
	if err := v.parseUnrecorded(s.Call); err != nil {
		return err
	}
	return v.reconcile(ctx, s)
}

func (v *verifyOptions) reconcile(ctx context.Context, s *command.Session) (err error) {
	o := verify.Options{Client: v.Client, Wait: v.Wait, APIServers: v.APIServers, PodCanary: v.podCanary}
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
	stored, err := v.Objects.openRepo(ctx, s, &source.Request{Use: source.Reading})
	if err != nil {
		return err
	}
	objects, err := v.openRestore(ctx, s, stored, &o)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, objects.Close()) }()
	o.Backup, o.Scratch, o.Command = objects.Reader, stored.View.Scratch, v.commandsAt(s.Call, o.Restore)
	o.Accepted, err = verify.ParseAccepted(v.accept, func(name string) (kube.Type, error) {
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
	if v.controlPlaneOnly {
		return awaitControlPlane(ctx, s.Call, o)
	}
	return runVerify(ctx, s.Call, o)
}

// commandsAt returns a function that completes `steward kube` commands with a restore point, and with the
// flags of this call that they need.
func (v *verifyOptions) commandsAt(c *command.Call, at verify.Restore) func(string) string {
	// The options of a request are not bound to flags of this call.
	flag := func(name, value string) []string {
		if value == "" {
			return nil
		}
		return []string{name, value}
	}
	history := v.Objects.File.Args()
	if history == nil {
		history = []string{"--timeline", at.Timeline.String()}
	}
	source := slices.Concat(history, []string{"--to-revision", fmt.Sprint(at.Revision)},
		c.StoreArgs(),
		c.Repeat(&c.Flags.Identities, &c.Flags.Trust, &c.Flags.AllowUnsigned, &v.Objects.Prefix),
		flag("--without-segment", v.At.Without))
	server := append(flag("--kubeconfig", v.API.Kubeconfig), flag("--context", v.API.Context)...)
	return func(arguments string) string {
		own := flag("--encryption-config", v.Objects.EncryptionConfig)
		switch verb, _, _ := strings.Cut(arguments, " "); verb {
		case "verify":
			own = slices.Concat(server, c.Repeat(&v.restoredAt, &v.bumpRevision, &v.APIServers, &v.accept))
		case "apply":
			own = slices.Concat(server, own)
		}
		return "steward kube " + arguments + " " + hint.Command{Words: slices.Concat(source, own)}.String()
	}
}

// completeResult returns a copy whose commands have the shared flags of this call.
func completeResult(c *command.Call, r verify.Result) *verify.Result {
	r.Findings = slices.Clone(r.Findings)
	for i, f := range r.Findings {
		r.Findings[i].Next = c.Complete(hint.Parse(f.Next)).String()
	}
	return &r
}

// runVerify shows the rounds, then the last result, also after Ctrl-C.
func runVerify(ctx context.Context, c *command.Call, o verify.Options) error {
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
	return command.Wanting(blockingCauses(result.Findings)[0].Next, "the cluster is not verified as reconciled: %s",
		tallyBlocking(result))
}

func (v *verifyOptions) namesPoint() bool { return v.At != point.Point{Without: v.At.Without} }

// parseUnrecorded reads the flags that describe a restore which steward has not made.
func (v *verifyOptions) parseUnrecorded(c *command.Call) (err error) {
	switch {
	case v.restoredAt == "" && v.bumpRevision != "":
		return c.Usage("--bump-revision requires --restored-at")
	case v.restoredAt == "":
		return nil
	case !v.namesPoint() && v.Objects.File.Name == "":
		return c.Usage("--restored-at requires the restore point: --id, --to-revision or --to-time")
	}
	bump := cmp.Or(v.bumpRevision, "0")
	if v.bump, err = strconv.ParseInt(bump, 10, 62); err != nil || v.bump < 0 {
		return c.Usage("--bump-revision %q: want 0 or more", bump)
	}
	v.Restored, err = command.ParseWhen(v.restoredAt, time.Now())
	return err
}

// openRestore fetches the restore point, and sets o.Restore and o.Etcd. The caller must close the result.
func (v *verifyOptions) openRestore(ctx context.Context, s *command.Session, stored *keys.Repo,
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
func (v *verifyOptions) locateRestored(ctx context.Context, stored *keys.Repo, record *repo.Successor,
) (*point.Located, error) {
	locate := func(p point.Point) (*point.Located, error) {
		p.Without = v.At.Without
		return stored.Locate(ctx, p)
	}
	if record == nil ||
		v.namesPoint() && v.At != (point.Point{Revision: record.Revision, Without: v.At.Without}) {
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
func (v *verifyOptions) describeRestore(l *point.Located, records []repo.Successor,
	running object.ClusterID,
) verify.Restore {
	at := verify.Restore{
		Timeline: l.Timeline, Revision: int64(l.Revision), Time: v.Restored, Running: running,
	}
	at.NewRevision = max(v.NewRevision, at.Revision+v.bump)
	if !v.Restored.IsZero() {
		return at
	}
	if at.Record = verify.ChooseRecord(records, running, at.IsPointOf); at.Record != nil {
		at.Time, at.NewRevision = at.Record.Restored, max(at.NewRevision, int64(at.Record.NewRevision))
	}
	return at
}

// ReconcileControlPlane waits only for the API servers, the controller manager and the scheduler. It is for a
// cluster that has kept its data, and whose workers cannot reach it until a person has changed them.
func ReconcileControlPlane(ctx context.Context, s *command.Session, r ReconcileRequest) error {
	v := &verifyOptions{ReconcileRequest: r, accept: []string{"all"}, controlPlaneOnly: true}
	return v.reconcile(ctx, s)
}

var errControlPlaneWorks = errors.New("the control plane works")

func awaitControlPlane(ctx context.Context, c *command.Call, o verify.Options) error {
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
	return command.Wanting(hint.Parse(open[0].Next), "%s", strings.Join(messages, "; "))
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
