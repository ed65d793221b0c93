package kubecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/verify"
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
