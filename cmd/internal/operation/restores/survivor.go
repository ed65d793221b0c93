package restores

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"etcd-steward/backup/foreign"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/survivor"
)

// SurviveOperation is that of [Survive].
var SurviveOperation = session.Operation{Command: "restore survivor", Changes: session.ChangesSystem, Infer: true}

// SurviveOptions say what is left of a cluster, and what is made of it.
type SurviveOptions struct {
	// From are data directories, archives or snapshots. The default is the data of this machine's etcd.
	From []string
	// To is the snapshot file to write. EtcdBinary replays the logs, unless DatabaseOnly is set.
	WALDir, To, EtcdBinary      string
	DatabaseOnly, SkipHashCheck bool
	// Force is the reason for accepting a salvage, or that the quorum is not lost.
	Force string
	// Use is "" for the history that includes the other.
	Use survivor.Side
	// InPlace starts a single member's etcd once with force-new-cluster, and takes no other option.
	InPlace bool
	// ByPlan goes on with a restore by Plan. Without it, a person is offered that.
	ByPlan bool
	Plan   PlanOptions
}

// Survived is the result of [Survive].
type Survived struct {
	// Finished is nil unless a plan has followed.
	*Finished
	// History compares the snapshot with the store, if no plan has followed. It is nil without a backup.
	History *survivor.History
}

// Survive makes a snapshot of the best data directory, and leads to its restore.
func Survive(ctx context.Context, s *session.Session, o SurviveOptions) (Survived, error) {
	run := survivors{s, &survival{SurviveOptions: o, fresh: planning{PlanOptions: o.Plan}}, s.Machine()}
	err := run.run(ctx)
	return Survived{run.fresh.Finished, run.history}, err
}

// A survival is what one run of [Survive] finds out.
type survival struct {
	SurviveOptions
	fresh   planning
	history *survivor.History
	// damaged is set once this machine's data has turned out to be. Each start of etcd would overwrite more.
	damaged bool
}

// survivors is a run of `restore survivor` on a machine.
type survivors struct {
	*session.Session
	*survival
	machine *host.Machine
}

func (s survivors) run(ctx context.Context) error {
	session.BoundMemory()
	s.fresh.deletions.lastRan = time.Now() // a disk does not tell since when it has rested
	if s.InPlace {
		return s.forceInPlace(ctx)
	}
	if side := s.winner(nil); side != survivor.Survivor && side != survivor.Store {
		return s.Usage("--use %q: want survivor or store", side)
	}
	o, err := s.options()
	owner := s.machine.Owner
	hasOwnReset := owner != nil && owner.Controller == nil && owner.NoEtcd() == nil
	if err != nil && hasOwnReset && len(s.machine.Etcds) == 0 {
		err = fail.Hint(err, hint.F("%s; or on %s: %s", fail.AdviceOf(err), owner.Name,
			hint.F("{steward restore survivor}")))
	}
	if err != nil {
		return err
	}
	lacksProgram := s.findProgram(ctx, &o) // a salvage and a snapshot need none
	planned, err := s.leadsToPlan(ctx)
	switch {
	case err != nil:
		return err
	case planned && !s.Flags.DryRun:
		return s.restoreByPlan(ctx, o, lacksProgram)
	}
	r, h, err := s.makeSnapshot(ctx, o)
	if err != nil {
		return err
	}
	if !s.Flags.DryRun {
		s.history = h
		return s.answerNext(r, h)
	}
	if err := s.Answer(r.Verdict, r.Verdict.Print); err != nil {
		return err
	}
	if err := refuseRestart(s.machine.Etcds, o.From); err != nil && !planned { // a plan stops etcd itself
		return err
	}
	s.Note("not checked: the replay of the log, and what the store has beyond it")
	s.Note("dry run: nothing was changed")
	return nil
}

// makeSnapshot makes the snapshot file, and compares it with the store. A dry run has only the verdict.
func (s survivors) makeSnapshot(ctx context.Context, o survivor.Options) (r survivor.Result,
	h *survivor.History, err error,
) {
	c, err := survivor.Examine(ctx, o)
	defer func() { _ = c.Close() }()
	own, missing := s.machine.Etcd(s.EtcdName())
	s.damaged = missing == nil && slices.ContainsFunc(c.Ranked, func(d *survivor.Directory) bool {
		return d.IsDamaged() && isDataDir(own, d.Path)
	})
	if fail.ExitCode(err) == fail.Unsafe && s.Force == "" && s.hasUnseenQuorum(ctx) {
		// Any other hint would be a step towards stopping a member that works.
		err = fail.Hint(err, hint.F("the cluster has a quorum, and needs no recovery: {steward health}"))
	}
	switch {
	case err == nil || len(c.Ranked) == 0:
	case s.Flags.DryRun && s.JSON(): // the verdict is a dry run's answer, also if it refuses
		err = cmp.Or(s.Answer(c.Verdict, c.Print), err)
	default:
		err = cmp.Or(s.Preview(c.Print), err)
	}
	if err != nil || s.Flags.DryRun {
		return survivor.Result{Verdict: c.Verdict}, nil, err
	}
	if err := refuseRestart(s.machine.Etcds, o.From); err != nil {
		return r, nil, err
	}
	if r, err = c.Recover(ctx); err == nil {
		h, err = s.compareStore(ctx, r)
	}
	return r, h, err
}

func (s survivors) options() (o survivor.Options, err error) {
	o = survivor.Options{
		Force: s.Force, DatabaseOnly: s.DatabaseOnly, To: s.To, Ask: s.running, Orphans: kube.FindOrphans,
		OtherFlags: s.otherFlags,
	}
	if s.Config.Store != "" {
		o.Store = s.openStore
	}
	if o.To == "" {
		dir, err := rootdir.MakeState(filepath.Join(s.StateDir(), "survivors"))
		if err != nil {
			return o, fail.Hint(err, "choose a file with --to")
		}
		o.To = filepath.Join(dir, time.Now().UTC().Format("20060102T150405.000Z")+".db")
	}
	if o.To, err = filepath.Abs(o.To); err != nil {
		return o, err
	}
	own, missing := s.machine.Etcd(s.EtcdName())
	o.Programs = control.Binaries(s.machine, own)
	o.Own, o.Checker = source.Children()
	o.Unpack, o.SkipHashCheck = s.unpackBeside(o.To), s.SkipHashCheck
	if path := s.EtcdBinary; path != "" {
		o.Programs, o.Own = []string{path}, nil
	}
	from := s.From
	switch {
	case len(from) > 1 && s.WALDir != "":
		return o, s.Usage("--wal-dir needs exactly one --from")
	case len(from) > 0:
		for _, dir := range from {
			d := survivor.Source{Path: dir, WALDir: s.WALDir}
			if missing == nil && isDataDir(own, dir) {
				d.Stop, d.Stopped = s.stopping(own), own.Held
			}
			o.From = append(o.From, d)
		}
	case s.machine.Controller() != nil:
		o.From = []survivor.Source{{Path: s.machine.Owner.DataDir, WALDir: s.WALDir, Stop: "k0s stop"}}
	case missing != nil:
		return o, fail.New(fail.Usage, missing, "name the data directory with --from DIR")
	default:
		d := survivor.Source{Stop: s.stopping(own), Stopped: own.Held}
		if d.Path, err = own.DataDir(); err == nil {
			d.WALDir, err = own.WALDir()
		}
		if err != nil {
			return o, err
		}
		d.WALDir = cmp.Or(s.WALDir, d.WALDir)
		o.From = []survivor.Source{d}
	}
	return o, nil
}

// otherFlags returns the typed flags that a run with a further source repeats. That run has a new verdict,
// which --force and --yes have not accepted. --wal-dir allows only one source.
func (s survivors) otherFlags() []string {
	flags := s.RetypeAll("from", "from-file", "wal-dir", "to", "force", "yes")
	if disk.Exists(s.To) { // a snapshot file is never overwritten
		return append(flags, "--to", "NEW_FILE")
	}
	return append(flags, s.Retype("to")...)
}

// unpackBeside opens files on the disk of the result.
func (s survivors) unpackBeside(to string) func(context.Context, string) (*foreign.File, error) {
	return func(ctx context.Context, name string) (*foreign.File, error) {
		f, err := source.Unpack(ctx, s.Session, name, cmp.Or(s.Flags.SpoolDir, filepath.Dir(to)))
		if err == nil {
			s.Note("reading %s", f)
			source.WarnOfFile(s.Session, f)
		}
		return f, err
	}
}

// isDataDir reports whether dir is the data directory of an etcd of this machine.
func isDataDir(e *host.Workload, dir string) bool {
	own, err := e.DataDir()
	if err != nil {
		return false
	}
	x, errX := os.Stat(own)
	y, errY := os.Stat(dir)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// refuseRestart refuses while the kubelet can start etcd on one of the directories at any time, such as
// between two crashes.
func refuseRestart(etcds []host.Workload, from []survivor.Source) error {
	for i := range etcds {
		e := &etcds[i]
		for _, d := range from {
			if e.Kind == host.StaticPod && e.Parked == "" && d.Stop != "" && isDataDir(e, d.Path) {
				err := fmt.Errorf("the kubelet can start etcd on %s at any time", d.Path)
				return fail.Refused(err, d.Stop)
			}
		}
	}
	return nil
}

// stopping returns how a person stops an etcd.
func (s survivors) stopping(e *host.Workload) string {
	if e.Kind != host.StaticPod {
		return e.ByHand()
	}
	parked := s.machine.ParkedDir() // where steward still finds it
	text := hint.F("{mkdir -p %s} && {mv %s %[1]s}", parked, e.Manifest)
	// A kubelet that has reached no API server since its start stops nothing.
	if pid := s.machine.PodProcess(e); pid > 0 {
		text = hint.F("%s; if etcd still runs after a minute: {kill %d}", text, pid)
	}
	return text.String()
}

// hasUnseenQuorum reports whether the cluster has a quorum, although most members do not answer here.
func (s survivors) hasUnseenQuorum(ctx context.Context) bool {
	access, err := s.ReadAccess()
	if err != nil {
		return false
	}
	ctx, cancel := s.SurveyContext(ctx)
	defer cancel()
	v, err := probe.Look(ctx, access, probe.Options{})
	return err == nil && v.SeesMinority()
}

// askable leaves out unix sockets, and whatever else a database has for a client URL.
func askable(urls []string) []string {
	return slices.DeleteFunc(slices.Clone(urls), func(u string) bool {
		_, err := probe.EndpointAccess{}.Parse(u)
		return err != nil
	})
}

// running asks the members at these URLs and those that this machine knows.
func (s survivors) running(ctx context.Context, urls []string) (all []survivor.Running) {
	access, err := s.ReadAccess()
	if err != nil { // no etcd was ever here
		access = probe.Access{}
	}
	access.Endpoints = append(access.Endpoints, askable(urls)...)
	access.Username, access.Password = "", "" // for nobody whom only a data directory names
	ctx, cancel := s.SurveyContext(ctx)
	defer cancel()
	v, err := probe.Look(ctx, access, probe.Options{})
	if err != nil {
		s.Warn("the other members were not asked: %v", err)
		return nil
	}
	for _, a := range v.Answering() {
		all = append(all, survivor.Running{
			Cluster: object.ClusterID(a.ClusterID), Member: datadir.MemberID(a.MemberID),
			Revision: object.Revision(a.Revision),
		})
	}
	return all
}

// copiedEtcd is the program of a container, in the state directory. It outlasts the command: a person may
// stop etcd by hand, and type it again.
const copiedEtcd = "etcd-of-container"

// findProgram adds the program of this machine's container to the options, if no other one is known to fit.
// It returns an error if the log of this machine's etcd is known to need another one.
func (s survivors) findProgram(ctx context.Context, o *survivor.Options) error {
	own, _ := s.machine.Etcd(s.EtcdName())
	if own == nil || s.DatabaseOnly || s.Flags.DryRun {
		return nil
	}
	var version string
	v, _ := control.EtcdVersion(ctx, s.machine, own) // an image need not tell
	if v != nil {
		version = v.String()
	}
	_, err := control.FindProgram(ctx, o.Programs, o.Own, version)
	if (err != nil || v == nil) && own.Container && s.EtcdBinary == "" {
		copied, failed := s.copyProgram(own)
		if failed != nil {
			s.Warn("etcd's program was not copied from its container: %v", failed)
		}
		if disk.Exists(copied) {
			o.Programs = append(o.Programs, copied)
		}
		_, err = control.FindProgram(ctx, o.Programs, o.Own, version)
	}
	return err
}

// KeepEtcdProgram is for a command that stops etcd before `restore survivor` runs. That may need the program
// of etcd's container, and says so itself if it finds none.
func KeepEtcdProgram(ctx context.Context, s *session.Session) {
	run := survivors{s, new(survival), s.Machine()}
	o, err := run.options()
	if err == nil {
		_ = run.findProgram(ctx, &o)
	}
}

func (s survivors) copyProgram(own *host.Workload) (string, error) {
	state, err := rootdir.MakeState(s.StateDir())
	if err != nil {
		return "", err
	}
	data, err := own.DataDir()
	if err != nil {
		return "", err
	}
	to := filepath.Join(state, copiedEtcd)
	return to, control.CopyRunningProgram(data, to)
}

// isSilent reports whether an etcd says nothing to whoever connects, as after a start without a quorum. One
// that only refuses this machine's certificate may be serving others.
func isSilent(ctx context.Context, a probe.EndpointAccess, e *host.Workload) bool {
	speaks := func(url string) bool {
		at, err := a.Parse(url)
		if err == nil {
			_, err = a.Handshake(ctx, at)
		}
		var failed net.Error
		return !errors.As(err, &failed) || !failed.Timeout()
	}
	urls := askable(e.ClientURLs())
	return len(urls) > 0 && !slices.ContainsFunc(urls, speaks)
}

// forceInPlace is `restore survivor --in-place`.
func (s survivors) forceInPlace(ctx context.Context) error {
	p, err := s.prepareInPlace()
	if err != nil {
		return err
	}
	var planned struct {
		*survivor.Verdict
		Resume bool `json:"resume"`
	}
	if planned.Resume, err = p.Interrupted(); err != nil {
		return err
	}
	show := func(page *term.Page) {
		page.Line("Resuming an interrupted run. etcd will run without force-new-cluster.")
	}
	if !planned.Resume {
		v, err := p.Check(ctx)
		if err != nil {
			return err
		}
		planned.Verdict, show = &v, v.PrintInPlace
		s.fresh.deletions.Inspect(ctx, filepath.Join(p.Source.Path, "member", "snap", "db"), 0)
		if err := s.fresh.deletions.consent(ctx, s.Session); err != nil {
			return err
		}
	}
	outsider := warnOutsider(ctx, s.Session)
	if s.Flags.DryRun {
		return s.Answer(planned, show)
	}
	if err := s.Preview(show); err != nil {
		return err
	}
	if err := s.Confirm(ctx, "Force "+p.Etcd.Name+" in place?"); err != nil {
		return err
	}
	started, err := p.Run(ctx)
	if err != nil {
		return err
	}
	session.ExplainRestart(ctx, s.Session, p.Access, started.Revision)
	if outsider {
		defer noteAcceptance(ctx, s.Session)
	}
	return s.Answer(started, func(page *term.Page) {
		page.Line("%s runs at revision %d, without force-new-cluster.", p.Etcd.Name, started.Revision)
		for _, dir := range started.Kept {
			page.Line("The previous data is in %s.", dir)
		}
		page.Line("Next: %s", hint.F("{steward backup create}"))
	})
}

func (s survivors) prepareInPlace() (*survivor.InPlace, error) {
	n := NodeOf(s.Session)
	if err := n.CheckConfigured(s.machine, ""); err != nil {
		return nil, err
	}
	if j, _, err := n.Kept(""); err == nil { // it may hold etcd
		return nil, fail.Refused(fmt.Errorf("plan %s is unfinished on this machine", j.Plan.ID),
			hint.F("resume it: %s; undo it: %s", n.Hints.Resume, n.Hints.Rollback))
	}
	o, err := s.options()
	if err != nil {
		return nil, err
	}
	p := &survivor.InPlace{
		Control: control.New(s.machine), Source: o.From[0], Ask: o.Ask, State: filepath.Dir(o.To),
		Checker: o.Checker, Say: s.Note,
	}
	if p.Etcd, err = s.machine.Etcd(s.EtcdName()); err != nil {
		return nil, err
	}
	p.Access, err = s.Access()
	return p, err
}
