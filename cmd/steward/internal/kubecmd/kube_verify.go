package kubecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/kits"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/verify"
	"etcd-steward/restore/kube/verify/drift"
	"etcd-steward/restore/kube/verify/report"
)

func kubeVerifyCommand() *cli.Command {
	return &cli.Command{
		Name:  "verify",
		Usage: "check that Kubernetes has reconciled after a restore",
		Description: `Checks that every API server serves the restored data, that the objects are those of the restore point,
that workloads have converged, and that controllers and nodes are alive. Each problem is attributed to a component.
It repeats the checks until all pass or --wait is over, so you can fix things meanwhile.

The restore point is the one that the running cluster was restored to. The only writes are canaries, which are removed again.

   steward kube verify --identity steward-identity.txt
   steward kube verify --accept manager=argocd-controller
   steward kube verify --id BACKUP --restored-at -20m    # after etcdutl

Exits with 0 if the cluster has reconciled, with 3 if a check has failed, is waiting or could not run, and with 4 if the kubeconfig is for another cluster.`,
		Flags: slices.Concat([]cli.Flag{
			WaitFlag(),
			command.ListFlag("api-server", "`HOST:PORT` of each API server (default: from the endpoints and the backup)"),
			command.ListFlag("accept", "intended `CHANGES` since the restore: TYPE[/NAMESPACE]/NAME, TYPE, "+
				"manager=NAME or all"),
			command.TextFlag("pod-canary", "also run a pod of this `IMAGE`"),
			command.TextFlag("restored-at", "`TIME` of a restore that the repository has no record of"),
			command.TextFlag("bump-revision", "`NUMBER` that the restore of --restored-at added to the revision"),
		}, APIFlags(), command.PointFlags(), ObjectFlags()),
		Action: command.Restoring(kubeVerify),
	}
}

const DefaultWait = 10 * time.Minute

func WaitFlag() cli.Flag {
	return &cli.GenericFlag{
		Name: "wait", Value: new(command.Seconds(DefaultWait)), DefaultText: "10m",
		Usage: "wait this `DURATION` for Kubernetes to reconcile",
	}
}

// A ReconcileRequest describes the restore to verify. What it leaves out is taken from the repository.
type ReconcileRequest struct {
	At point.Point
	// NewRevision is the revision after the bump; bump is for callers that do not know the point's revision.
	NewRevision, bump int64
	// Restored is a time before the first API server was started.
	Restored time.Time
	Wait     time.Duration
	// Client is chosen by apiFlags if it is nil.
	Client *api.Client
}

func kubeVerify(ctx context.Context, s *command.Session) (err error) {
	r := ReconcileRequest{Wait: s.Duration("wait")}
	if r.At, err = s.Point(s.String("id"), "to"); err != nil {
		return err
	}
	if err := r.parseUnrecorded(s.Call); err != nil {
		return err
	}
	return Reconcile(ctx, s, r)
}

// Reconcile waits until a restored cluster has reconciled, and prints the report.
func Reconcile(ctx context.Context, s *command.Session, r ReconcileRequest) (err error) {
	o := verify.Options{
		Client: r.Client, Wait: r.Wait, APIServers: s.Words("api-server"),
		PodCanary: s.String("pod-canary"),
	}
	if o.Client == nil {
		if o.Client, err = connectAPI(s.Call); err != nil {
			return err
		}
	}
	for _, address := range o.APIServers {
		if _, err := o.Client.At(address); err != nil {
			return s.Usage("--api-server: %w", err)
		}
	}
	stored, err := OpenObjectRepo(ctx, s)
	if err != nil {
		return err
	}
	objects, err := r.openRestore(ctx, s, stored, &o)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, objects.Close()) }()
	o.Backup, o.Scratch, o.Command = objects.Reader, stored.View.Scratch, commandsAt(s.Call, o.Restore)
	o.Accepted, err = drift.ParseAccepted(s.Words("accept"), func(name string) (kube.Type, error) {
		if t, err := objects.Resolve(name); err == nil || objects.discover() != nil {
			return t, err
		}
		return objects.Resolve(name)
	})
	if err != nil {
		return s.Usage("--accept %w", err)
	}
	// The keys that count are those that signed the tokens of the pods that kept running.
	o.AccountKeys, err = verify.AccountKeys(ctx, kits.Of(stored.View.Repo.Documents()),
		stored.View.Identities, o.Restore.Time)
	if err != nil {
		s.Note("warning: cannot read the service account keys from the node kits: %v", err)
	}
	return runVerify(ctx, s.Call, o)
}

// commandsAt returns a function that completes `steward kube` commands with a restore point, and with the
// flags of this call that they need.
func commandsAt(c *command.Call, at verify.Restore) func(string) string {
	return func(arguments string) string {
		args := append([]string{"--timeline", at.Timeline.String(), "--to-revision", fmt.Sprint(at.Revision)},
			c.StoreArgs()...)
		flags := []string{"identity", "trust", "allow-unsigned", "etcd-prefix", "without-segment"}
		switch verb, _, _ := strings.Cut(arguments, " "); verb {
		case "verify":
			flags = append(flags, "kubeconfig", "context", "restored-at", "bump-revision", "api-server",
				"accept")
		case "apply":
			flags = append(flags, "kubeconfig", "context", "encryption-config")
		default:
			flags = append(flags, "encryption-config")
		}
		for _, flag := range flags {
			if value := cmp.Or(c.Inferred[flag], c.FlagOrEnv(flag, "")); value != "" {
				args = append(args, "--"+flag, value)
			}
		}
		return "steward kube " + arguments + " " + restore.Command{Args: args}.String()
	}
}

// runVerify shows the rounds, then the last result, also after Ctrl-C.
func runVerify(ctx context.Context, c *command.Call, o verify.Options) error {
	c.Note("verifying %s for up to %s", o.Client.Server(), term.Age(o.Wait))
	events, log := report.NewEvents(c.Stdout), &report.Log{}
	var screen *term.Screen
	o.Progress = func(r *verify.Result) error {
		if c.JSON() {
			return events.Round(r)
		}
		if r.Round == 1 {
			screen, _ = term.NewScreen(c.Stderr)
		}
		if screen != nil {
			return screen.Draw(report.Live(r, o.Wait))
		}
		return c.PrintTo(c.Stderr, func(p *term.Page) { log.Print(p, r) })
	}
	result, err := verify.Run(ctx, o)
	if screen != nil {
		screen.Close()
	}
	switch {
	case result == nil:
		return err
	case c.JSON():
		err = cmp.Or(err, events.Result(result))
	default:
		err = cmp.Or(err, c.PrintTo(c.Stdout, func(p *term.Page) { report.Print(p, result) }))
	}
	if err != nil || result.Reconciled {
		return err
	}
	return command.Wanting(report.Causes(result.Findings)[0].Next, "the cluster is not verified as reconciled: %s",
		report.Tally(result))
}
