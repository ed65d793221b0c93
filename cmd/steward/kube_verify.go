package main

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
			waitFlag(),
			listFlag("api-server", "`HOST:PORT` of each API server (default: from the endpoints and the backup)"),
			listFlag("accept", "intended `CHANGES` since the restore: TYPE[/NAMESPACE]/NAME, TYPE, "+
				"manager=NAME or all"),
			textFlag("pod-canary", "also run a pod of this `IMAGE`"),
			textFlag("restored-at", "`TIME` of a restore that the repository has no record of"),
			textFlag("bump-revision", "`NUMBER` that the restore of --restored-at added to the revision"),
		}, apiFlags(), pointFlags(), objectFlags()),
		Action: restoring(kubeVerify),
	}
}

const defaultWait = 10 * time.Minute

func waitFlag() cli.Flag {
	return &cli.GenericFlag{
		Name: "wait", Value: new(seconds(defaultWait)), DefaultText: "10m",
		Usage: "wait this `DURATION` for Kubernetes to reconcile",
	}
}

// A reconcileRequest describes the restore to verify. What it leaves out is taken from the repository.
type reconcileRequest struct {
	at point.Point
	// newRevision is the revision after the bump; bump is for callers that do not know the point's revision.
	newRevision, bump int64
	// restored is a time before the first API server was started.
	restored time.Time
	wait     time.Duration
	// client is chosen by apiFlags if it is nil.
	client *api.Client
}

func kubeVerify(ctx context.Context, s *session) (err error) {
	r := reconcileRequest{wait: s.Duration("wait")}
	if r.at, err = s.point(s.String("id"), "to"); err != nil {
		return err
	}
	if err := r.parseUnrecorded(s.call); err != nil {
		return err
	}
	return reconcile(ctx, s, r)
}

// reconcile waits until a restored cluster has reconciled, and prints the report.
func reconcile(ctx context.Context, s *session, r reconcileRequest) (err error) {
	o := verify.Options{
		Client: r.client, Wait: r.wait, APIServers: s.words("api-server"),
		PodCanary: s.String("pod-canary"),
	}
	if o.Client == nil {
		if o.Client, err = connectAPI(s.call); err != nil {
			return err
		}
	}
	for _, address := range o.APIServers {
		if _, err := o.Client.At(address); err != nil {
			return s.usage("--api-server: %w", err)
		}
	}
	stored, err := openObjectRepo(ctx, s)
	if err != nil {
		return err
	}
	objects, err := r.openRestore(ctx, s, stored, &o)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, objects.Close()) }()
	o.Backup, o.Scratch, o.Command = objects.Reader, stored.view.Scratch, commandsAt(s.call, o.Restore)
	o.Accepted, err = drift.ParseAccepted(s.words("accept"), func(name string) (kube.Type, error) {
		if t, err := objects.Resolve(name); err == nil || objects.discover() != nil {
			return t, err
		}
		return objects.Resolve(name)
	})
	if err != nil {
		return s.usage("--accept %w", err)
	}
	// The keys that count are those that signed the tokens of the pods that kept running.
	o.AccountKeys, err = verify.AccountKeys(ctx, kits.Of(stored.view.Repo.Documents()),
		stored.view.Identities, o.Restore.Time)
	if err != nil {
		s.note("warning: cannot read the service account keys from the node kits: %v", err)
	}
	return runVerify(ctx, s.call, o)
}

// commandsAt returns a function that completes `steward kube` commands with a restore point, and with the
// flags of this call that they need.
func commandsAt(c *call, at verify.Restore) func(string) string {
	return func(arguments string) string {
		args := append([]string{"--timeline", at.Timeline.String(), "--to-revision", fmt.Sprint(at.Revision)},
			c.storeArgs()...)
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
			if value := cmp.Or(c.inferred[flag], c.value(flag, "")); value != "" {
				args = append(args, "--"+flag, value)
			}
		}
		return "steward kube " + arguments + " " + restore.Command{Args: args}.String()
	}
}

// runVerify shows the rounds, then the last result, also after Ctrl-C.
func runVerify(ctx context.Context, c *call, o verify.Options) error {
	c.note("verifying %s for up to %s", o.Client.Server(), term.Age(o.Wait))
	events, log := report.NewEvents(c.stdout), &report.Log{}
	var screen *term.Screen
	o.Progress = func(r *verify.Result) error {
		if c.json() {
			return events.Round(r)
		}
		if r.Round == 1 {
			screen, _ = term.NewScreen(c.stderr)
		}
		if screen != nil {
			return screen.Draw(report.Live(r, o.Wait))
		}
		return c.printTo(c.stderr, func(p *term.Page) { log.Print(p, r) })
	}
	result, err := verify.Run(ctx, o)
	if screen != nil {
		screen.Close()
	}
	switch {
	case result == nil:
		return err
	case c.json():
		err = cmp.Or(err, events.Result(result))
	default:
		err = cmp.Or(err, c.printTo(c.stdout, func(p *term.Page) { report.Print(p, result) }))
	}
	if err != nil || result.Reconciled {
		return err
	}
	return wanting(report.Causes(result.Findings)[0].Next, "the cluster is not verified as reconciled: %s",
		report.Tally(result))
}
