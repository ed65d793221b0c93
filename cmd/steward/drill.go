package main

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/cmd/internal/drill"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/kubecmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube/rehearse"
)

// drillEtcdName is the hidden command of a drill's scratch etcd.
const drillEtcdName = "drill-etcd"

func drillCommand() *cli.Command {
	return &cli.Command{
		Name:      "drill",
		Usage:     "rehearse a restore on a copy, and record how long it took",
		ArgsUsage: "[ID|newest]",
		Description: `Restores the newest revision, or the named restore point, into a private directory. Starts a scratch etcd on it, and reads every key back.
If kube-apiserver is in $PATH, it also reads every Kubernetes object through a scratch API server. It never connects to the cluster.
The report is kept in the repository, where ` + "`steward backup list`" + ` and ` + "`steward health`" + ` find it. Exits with 3 if the drill fails.
A drill that cannot run, as without the store or the identity, leaves no report. Neither does one that succeeds from this machine's standby: pass --no-standby there.

   steward drill --identity steward-identity.txt
   steward drill --to-time -1h --kube-apiserver ./kube-apiserver`,
		Flags: append(append(command.MomentFlags(),
			command.TextFlag("kube-apiserver", "`FILE` of the API server to start (default: from $PATH)"),
			command.BoolFlag("no-api", "start no API server"),
		), command.TextFlag("etcd-prefix", "the API server's --etcd-`PREFIX`"), command.TextFlag("encryption-config", "`FILE` with an EncryptionConfiguration"),
			command.SpoolFlag(), command.StandbyFlag(), command.NoStandbyFlag()),
		Action: command.Configured(runDrill),
	}
}

func drillEtcdCommand() *cli.Command {
	return &cli.Command{
		Name: drillEtcdName, Hidden: true, Usage: "serve the data directory of a drill",
		Action: func(c *cli.Context) error { return drill.Serve(c.Context, c.Args().First(), c.App.Writer) },
	}
}

func runDrill(ctx context.Context, s *command.Session) error {
	o, err := drillOptions(ctx, s)
	if err != nil {
		return err
	}
	res, err := drill.Run(ctx, o)
	if err != nil {
		return err
	}
	// A cached snapshot has the signed content, so a failure with it is one of the backup.
	if res.Standby != nil && (res.OK || !res.Standby.Cached) {
		return answerStandbyDrill(s, res)
	}
	if o.Standby != "" && res.Standby == nil {
		s.Note("standby not used: the drill has read the store")
	}
	unrecorded := o.Repo.Marks().PutDrill(ctx, res.Drill)
	if err := s.Answer(res, func(p *term.Page) { drillPage(p, res.Drill) }); err != nil {
		return err
	}
	if unrecorded == nil {
		command.NoteUnpinned(s, o.Repo)
	} else if res.OK {
		return fail.Hint(fmt.Errorf("the drill has succeeded, but is not recorded: %w", unrecorded),
			"allow writing to coordination/drills/ (the role restore of docs/reference/security.md)")
	} else {
		s.Note("warning: %v", unrecorded)
	}
	if res.OK {
		return nil
	}
	return command.Wanting(cmp.Or(res.Hint, "delete nothing; take a good backup now: steward backup create"),
		"the drill has failed: %s", res.Problem)
}

// answerStandbyDrill prints a drill that started from the standby. It is not recorded: it proves neither that
// the stored snapshot can be read, nor how long other machines need.
func answerStandbyDrill(s *command.Session, res drill.Result) error {
	if err := s.Answer(res, func(p *term.Page) { drillPage(p, res.Drill) }); err != nil {
		return err
	}
	s.Note("started from the standby in %s", res.Standby)
	if !res.OK {
		return command.Wanting("repeat it without --standby", "the drill has failed: %s", res.Problem)
	}
	s.Note("not recorded, because the stored snapshot was not read; for that, use --no-standby")
	return nil
}

func drillOptions(ctx context.Context, s *command.Session) (o drill.Options, err error) {
	o = drill.Options{
		Host: command.Hostname(), Etcd: []string{ownProgram(), drillEtcdName}, Progress: s.Bars.Update, Note: s.Note,
		Located: func(p point.Resolved) { s.NotePoint("", p) }, StandbyCache: command.StandbyCache(s),
	}
	if o.Standby, err = command.StandbyToUse(s); err != nil {
		return o, err
	}
	if o.Point, err = s.Point(s.Args().First(), "to"); err != nil {
		return o, err
	}
	program, err := apiServerProgram(s)
	if err != nil {
		return o, err
	}
	if s.TypedIdentities, err = s.IdentitiesOrAsk(ctx); err != nil {
		return o, err
	}
	if o.Identities, o.Scratch, o.Repo, err = s.ForReading(ctx); err != nil {
		return o, err
	}
	if s.Bool("no-api") {
		o.NoAPI = "skipped with --no-api"
		return o, nil
	}
	given := kubecmd.ObjectOptions{Prefix: s.String("etcd-prefix"), EncryptionConfig: s.String("encryption-config")}
	objects, err := given.Kube(ctx, s.Call, backup.ViewOptions{Repo: o.Repo, Identities: o.Identities})
	keys, _ := objects.Keys.(rehearse.Keys)
	o.API = func(ctx context.Context, e drill.Etcd, report *marks.Drill) error {
		res, err := rehearse.Run(ctx, rehearse.Options{
			Program: program, Dir: e.Dir, EtcdURL: e.URL, KV: e.KV, Revision: e.Revision,
			Prefix: objects.Prefix, Keys: keys, Note: s.Note,
		})
		report.Objects, report.Skipped, report.NoAPI = res.Objects, res.Skipped, res.NotRehearsed
		return err
	}
	return o, err
}

// apiServerProgram returns the absolute path of kube-apiserver; "" if none was named and none is found.
func apiServerProgram(s *command.Session) (string, error) {
	named := s.String("kube-apiserver")
	if named != "" && s.Bool("no-api") {
		return "", s.Usage("--kube-apiserver and --no-api are mutually exclusive")
	}
	path, err := exec.LookPath(cmp.Or(named, "kube-apiserver"))
	switch {
	case err == nil:
		return filepath.Abs(path)
	case named != "":
		return "", s.Usage("--kube-apiserver: %v", err)
	}
	return "", nil
}

func drillPage(p *term.Page, d marks.Drill) {
	t := term.NewTable("phase", ">time", "result")
	for i, phase := range d.Phases {
		result := phaseResult(d, phase.Name)
		if !d.OK && i == len(d.Phases)-1 {
			result = "FAILED"
		}
		t.Row(phase.Name, term.Seconds(phase.Seconds), result)
	}
	p.Table(t)
	if !d.OK {
		return
	}
	p.Line("")
	if d.NoAPI != "" {
		p.Line("API not rehearsed: %s.", d.NoAPI)
	}
	p.Line("Revision %d can be restored: etcd answered after %s. The drill took %s.", d.Revision,
		term.Seconds(d.RestoreSeconds), term.Seconds(d.Seconds))
}

// phaseResult describes a phase that has succeeded.
func phaseResult(d marks.Drill, name string) string {
	switch name {
	case "locate":
		return fmt.Sprintf("revision %d", d.Revision)
	case "fetch":
		return "snapshot " + string(d.Snapshot)
	case "rebuild":
		return term.Counted(d.Segments, "segment", "segments") + " applied, " + term.Bytes(d.Bytes)
	case "read":
		return term.Counted(int(d.Keys), "key", "keys") + " equal"
	case "api":
		return strings.TrimSuffix(fmt.Sprintf("%s served, %d skipped",
			term.Counted(int(d.Objects), "object", "objects"), d.Skipped), ", 0 skipped")
	}
	return "ok"
}

// consultDrills says what the last drills have shown, and gives the plan their times. A restore does not
// depend on them.
func (r *restoration) consultDrills(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	drills, _ := r.site.Repo.Marks().Drills(ctx)
	if text := drill.Describe(drills, time.Now()); text != "" {
		r.Note("%s", text)
	}
	if d, ok := marks.LastProven(drills); ok {
		t := drill.Estimate(d, r.point.Source.Size)
		r.Note("By that drill, each master needs about %s until etcd answers.",
			term.Seconds(t.RebuildSeconds+t.BootSeconds))
		r.basis.Expected = &t
	}
}
