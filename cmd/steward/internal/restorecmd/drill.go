package restorecmd

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/drill"
	"etcd-steward/restore/kube/rehearse"
)

type drillOptions struct {
	point     command.PointOptions
	objects   source.Objects
	apiServer string
	noAPI     bool
	deletions restores.DeletionCheck
	at        *point.Located
}

// Drill returns `steward drill`.
func Drill() *command.Spec {
	d := new(drillOptions)
	return &command.Spec{
		Name: "drill", Args: "[ID|newest]", Summary: "rehearse a restore on a copy, and record how long it took",
		Help: `Restores the newest revision, or the named restore point, into a private directory. Starts a
scratch etcd on it, and reads every key back. It never connects to the cluster. Exits with 3 if it fails.`,
		Details: `If kube-apiserver is in $PATH, it also reads every Kubernetes object through a scratch API
server. The report is kept in the repository, where "steward backup list" and "steward health" find it.
A drill that cannot run, as without the store or the identity, leaves no report. Neither does one of a
file, or one that succeeds from this machine's standby: pass --no-standby there.`,
		Examples: []string{
			"steward drill --identity steward-identity.txt",
			"steward drill --to-time -1h --kube-apiserver ./kube-apiserver",
		},
		Flags: slices.Concat(d.point.MomentFlags(), []*command.Flag{
			command.String(&d.apiServer, "kube-apiserver", "`FILE` of the API server to start").DefaultText("from $PATH"),
			command.Bool(&d.noAPI, "no-api", "start no API server"),
		}, command.ObjectFlags(&d.objects)),
		Uses: command.Reading | command.Spool,
		Run: func(ctx context.Context, s *command.Call) error {
			err := d.run(ctx, s)
			if err == nil {
				warnOfLayout(s)
			}
			return err
		},
	}
}

func (d *drillOptions) run(ctx context.Context, s *command.Call) error {
	o, err := d.resolve(ctx, s)
	if err != nil {
		return err
	}
	d.deletions.View = backup.ViewOptions{Repo: o.Repo, Identities: o.Identities}
	defer d.deletions.Warn(ctx, s.Session)
	if o.File != "" {
		return d.drillFile(ctx, s, o)
	}
	res, err := drill.Run(ctx, o)
	if err != nil {
		return err
	}
	if res.OK {
		defer d.warnOfDrop(ctx, s)
	}
	// A cached snapshot has the signed content, so a failure with it is one of the backup.
	if res.Standby != nil && (res.OK || !res.Standby.Cached) {
		return answerStandbyDrill(s, res)
	}
	if o.Standby != "" && res.Standby == nil {
		s.Note("standby not used: the drill has read the store")
	}
	unrecorded := o.Repo.Marks().PutDrill(ctx, res.Drill)
	if err := s.Answer(res, func(p *term.Page) { drillPage(p, res) }); err != nil {
		return err
	}
	if unrecorded == nil {
		session.NoteUnpinned(s.Session, o.Repo)
	} else if res.OK {
		return fail.Hint(fmt.Errorf("the drill has succeeded, but is not recorded: %w", unrecorded),
			"allow writing to coordination/drills/ (the role restore of docs/reference/security.md)")
	} else {
		s.Warn("%v", unrecorded)
	}
	if res.OK {
		return nil
	}
	return session.Wanting(res.Advice.Or(hint.F("delete nothing; take a good backup now: {steward backup create}")),
		"the drill has failed: %s", res.Problem)
}

// warnOfDrop comes after the drill, whose times must be those of a restore.
func (d *drillOptions) warnOfDrop(ctx context.Context, s *command.Call) {
	bounded, cancel := context.WithTimeout(ctx, restores.LossPatience)
	defer cancel()
	switch drop, err := checkup.FindKeyDrop(bounded, d.at, d.deletions.View); {
	case drop != nil:
		s.Alert("MOST KEYS ARE GONE at this point: %d of %d are left.", drop.Left, drop.Before.Keys)
		s.Note("  They were there at revision %d.", drop.Before.Revision)
	case err != nil && ctx.Err() == nil:
		s.Note("not checked whether most keys were deleted before this point: %v", err)
	}
}

// warnOfLayout fails no drill: it says nothing about the backups, nor about other masters.
func warnOfLayout(s *command.Call) {
	m := s.Machine()
	own, _ := m.Named(s.EtcdName())
	err := cluster.CheckLayout(m, cmp.Or(own, m.PrimaryEtcd()))
	if err != nil {
		s.Warn("the backup is sound, but a restore would refuse this machine: %s",
			hint.Join("; ", hint.Plain(err.Error()), fail.AdviceOf(err)))
	}
}

// drillFile records nothing: a file says nothing about the backups of a store.
func (d *drillOptions) drillFile(ctx context.Context, s *command.Call, o drill.Options) error {
	var file *foreign.File
	defer func() { file.Close() }()
	o.OpenFile = func(ctx context.Context) (_ *foreign.File, err error) {
		if file, err = d.objects.File.Examine(ctx, s.Session); err == nil {
			s.Note("revision %d of %s", file.Revision, file)
		}
		return file, foreign.Wanting(err)
	}
	res, err := drill.Run(ctx, o)
	if err != nil {
		return err
	}
	if err := s.Answer(res, func(p *term.Page) { drillPage(p, res) }); err != nil || res.OK {
		return err
	}
	return session.Wanting(res.Advice.Or(hint.Plain("try another backup")), "the drill has failed: %s", res.Problem)
}

// answerStandbyDrill prints a drill that started from the standby. It is not recorded: it proves neither that
// the stored snapshot can be read, nor how long other machines need.
func answerStandbyDrill(s *command.Call, res drill.Result) error {
	if err := s.Answer(res, func(p *term.Page) { drillPage(p, res) }); err != nil {
		return err
	}
	s.Note("started from the standby in %s", res.Standby)
	if !res.OK {
		return session.Wanting("repeat it without --standby", "the drill has failed: %s", res.Problem)
	}
	s.Note("not recorded, because the stored snapshot was not read; for that, use --no-standby")
	return nil
}

func (d *drillOptions) resolve(ctx context.Context, s *command.Call) (o drill.Options, err error) {
	o = drill.Options{
		Host: session.Hostname(), Etcd: []string{source.OwnProgram(), drillEtcdName}, Progress: s.Bars.Update,
		Note: s.Note, Inspect: d.deletions.Inspect,
		Located: func(at *point.Located) {
			d.at, d.deletions.At.Timeline = at, at.Timeline
			s.NoteUnusualPoint(at.Resolved())
		},
		StandbyCache: d.objects.Standby.Cache(s.Session), Program: drill.ProgramOf(s.Machine(), s.EtcdName()),
		Quota: s.Quota(),
	}
	if o.Standby, err = d.objects.Standby.Dir(s.Session); err != nil {
		return o, err
	}
	d.point.ID = s.Arg(0)
	if o.Point, err = d.point.Point(s); err != nil {
		return o, err
	}
	program, err := d.apiServerProgram(s)
	if err != nil {
		return o, err
	}
	if err := d.openSource(ctx, s, &o); err != nil {
		return o, err
	}
	if d.noAPI {
		o.NoAPI = "skipped with --no-api"
		return o, nil
	}
	objects, err := d.objects.Kube(ctx, s.Session, backup.ViewOptions{Repo: o.Repo, Identities: o.Identities})
	keys, _ := objects.Keys.(rehearse.Keys)
	o.API = func(ctx context.Context, e drill.Etcd, report *coord.Drill) error {
		res, err := rehearse.Run(ctx, rehearse.Options{
			Program: program, Dir: e.Dir, EtcdURL: e.URL, KV: e.KV, Revision: e.Revision,
			Prefix: objects.Prefix, Keys: keys, Note: s.Note,
		})
		report.Objects, report.Skipped, report.NoAPI = res.Objects, res.Skipped, res.NotRehearsed
		return err
	}
	return o, err
}

// openSource opens the repository, unless a file is rehearsed.
func (d *drillOptions) openSource(ctx context.Context, s *command.Call, o *drill.Options) (err error) {
	if err := d.objects.File.Check(s.Session, "standby"); err != nil {
		return err
	}
	if o.File = d.objects.File.Name; o.File != "" {
		if o.Point != (point.Point{}) {
			return s.Usage("--from-file cannot be combined with another restore point")
		}
		o.Scratch = cmp.Or(s.Flags.SpoolDir, foreign.TempDir())
		return nil
	}
	if s.TypedIdentities, err = s.IdentitiesFor(ctx, o.Point); err != nil {
		return err
	}
	from, err := source.View(ctx, s.Session, &source.Request{Use: source.Examining, Point: o.Point})
	o.Repo, o.Identities, o.Scratch = from.Repo, from.Identities, from.Scratch
	return err
}

// apiServerProgram returns the absolute path of kube-apiserver; "" if none was named and none is found.
func (d *drillOptions) apiServerProgram(s *command.Call) (string, error) {
	named := d.apiServer
	if named != "" && d.noAPI {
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

func drillPage(p *term.Page, d drill.Result) {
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
	if !d.AsOf.IsZero() {
		when := fmt.Sprintf("%s, %s ago", term.Time(d.AsOf), term.Age(max(0, d.At.Sub(d.AsOf))))
		if d.MayBeEarlier {
			when += ", or earlier"
		}
		p.Line("The restore point has the state of %s.", when)
	}
	p.Line("Revision %d can be restored: etcd answered after %s. The drill took %s.", d.Revision,
		term.Seconds(d.RestoreSeconds), term.Seconds(d.Seconds))
}

// phaseResult describes a phase that has succeeded.
func phaseResult(d drill.Result, name string) string {
	switch name {
	case "locate":
		return fmt.Sprintf("revision %d", d.Revision)
	case "fetch":
		return "snapshot " + cmp.Or(string(d.Snapshot), "file")
	case "trial":
		return "this machine's etcd " + d.Etcd + " started"
	case "rebuild":
		return term.Counted(d.Segments, "segment", "segments") + " applied, " + term.Bytes(d.Bytes)
	case "read":
		if d.Keys == 0 {
			return "NO KEYS in this backup (keys of the v2 API are in none)"
		}
		return term.Counted(int(d.Keys), "key", "keys") + " equal"
	case "api":
		return strings.TrimSuffix(fmt.Sprintf("%s served, %d skipped",
			term.Counted(int(d.Objects), "object", "objects"), d.Skipped), ", 0 skipped")
	}
	return "ok"
}
