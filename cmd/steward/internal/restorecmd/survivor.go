package restorecmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"etcd-steward/backup/foreign"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/fromfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/survivor"
)

type survivorOptions struct {
	from, fromFile                []string
	walDir, to, etcdBinary        string
	force, use                    string
	databaseOnly, inPlace, byPlan bool
	file                          fromfile.Options // only SkipHashCheck
	fresh                         planOptions
	// damaged is set once this machine's data has turned out to be. Each start of etcd would overwrite more.
	damaged bool
}

func survivorCommand() *command.Spec {
	o := &survivorOptions{fresh: planOptions{kind: newKind()}}
	return &command.Spec{
		Name: "survivor", Summary: "recover a cluster without a quorum from what is left",
		Usage: "steward restore survivor [--from PATH]... [--plan | --single] [flags]",
		Help: `If most members are permanently lost, run it on a master that is left. It makes a snapshot of
the best data directory, and leads to its restore.`,
		Details: `It reads the data directory, or those that you name with --from, and says what they prove.
The best one becomes a snapshot file, with the last writes that a plain --force-new-cluster would lose, and is
compared with the store. Of a damaged database, as after a power cut, it saves what it can, and says what is
uncertain. On a terminal, or with --plan or one of a plan's flags, a restore plan follows.
Otherwise it prints the commands that restore the file, which has the cluster's secrets in plain text.
docs/restore/lost-quorum.md explains it.`,
		Examples: []string{
			"steward restore survivor", "steward restore survivor --single --gone m2,m3",
			"steward restore survivor --from /var/lib/etcd --from /mnt/m2/var/lib/etcd",
		},
		Flags: o.flags(),
		Uses:  planning | command.Spool, Changes: command.ChangesSystem, Infer: true,
		Run: func(ctx context.Context, s *command.Session) error {
			return survivors{s, o, s.Machine()}.run(ctx)
		},
	}
}

func (o *survivorOptions) flags() []*command.Flag {
	return slices.Concat([]*command.Flag{
		command.List(&o.from, "from", "`PATH` of a data directory, archive or snapshot; may be repeated").
			DefaultText("etcd's own"),
		command.String(&o.to, "to", "snapshot `FILE` to write").DefaultText("below " + command.DefaultState),
		command.Bool(&o.byPlan, "plan", "stop this machine's etcd, and continue with a restore plan for all masters"),
	}, command.Rare(
		command.List(&o.fromFile, "from-file", "the same as --from `PATH`"), o.file.SkipFlag(),
		command.String(&o.walDir, "wal-dir", "`DIR` of the write-ahead log, if it is not inside the only --from").
			EmptyIsUnset(),
		command.String(&o.etcdBinary, "etcd-binary", "etcd program `FILE` to replay the log with").
			DefaultText("this machine's"),
		command.Bool(&o.databaseOnly, "database-only", "do without the write-ahead logs, if etcd cannot replay them"),
		command.String(&o.force, "force", "accept a salvage, or that the quorum is not lost, for this `REASON`"),
		command.String(&o.use, "use", "`HISTORY` to restore: survivor or store").
			DefaultText("the one that includes the other"),
		command.Bool(&o.inPlace, "in-place", "start the etcd of a single member once with force-new-cluster"),
	), o.planFlags())
}

// planFlags lack --clone: a clone must not add backups to the repository of a cluster that continues.
func (o *survivorOptions) planFlags() []*command.Flag {
	return append(o.fresh.clusterFlags(), o.fresh.kind.reconcile.flags()...)
}

// survivors is a run of `restore survivor` on a machine.
type survivors struct {
	*command.Session
	*survivorOptions
	machine *host.Machine
}

func (s survivors) run(ctx context.Context) error {
	command.BoundMemory()
	s.fresh.deletions.lastRan = time.Now() // a disk does not tell since when it has rested
	if s.inPlace {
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
	switch planned, err := s.leadsToPlan(ctx); {
	case err != nil:
		return err
	case planned:
		return s.restoreByPlan(ctx, o, lacksProgram)
	}
	r, h, err := s.makeSnapshot(ctx, o)
	if err != nil {
		return err
	}
	if !s.Flags.DryRun {
		return s.answerNext(r, h)
	}
	if err := s.Answer(r.Verdict, r.Verdict.Print); err != nil {
		return err
	}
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
	if fail.ExitCode(err) == fail.Unsafe && s.force == "" && s.hasUnseenQuorum(ctx) {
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
		Force: s.force, DatabaseOnly: s.databaseOnly, To: s.to, Ask: s.running, Orphans: kube.FindOrphans,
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
	o.Own, o.Checker = fromfile.Children()
	o.Unpack, o.SkipHashCheck = s.unpackBeside(o.To), s.file.SkipHashCheck
	if path := s.etcdBinary; path != "" {
		o.Programs, o.Own = []string{path}, nil
	}
	from := slices.Concat(s.from, s.fromFile)
	switch {
	case len(from) > 1 && s.Given(&s.walDir):
		return o, s.Usage("--wal-dir needs exactly one --from")
	case len(from) > 0:
		for _, dir := range from {
			d := survivor.Source{Path: dir, WALDir: s.walDir}
			if missing == nil && isDataDir(own, dir) {
				d.Stop, d.Stopped = s.stopping(own), own.Held
			}
			o.From = append(o.From, d)
		}
	case s.machine.Controller() != nil:
		o.From = []survivor.Source{{Path: s.machine.Owner.DataDir, WALDir: s.walDir, Stop: "k0s stop"}}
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
		d.WALDir = cmp.Or(s.walDir, d.WALDir)
		o.From = []survivor.Source{d}
	}
	return o, nil
}

// otherFlags returns the typed flags that a run with a further source repeats. That run has a new verdict,
// which --force and --yes have not accepted. --wal-dir allows only one source.
func (s survivors) otherFlags() []string {
	flags := s.RepeatAll(&s.from, &s.fromFile, &s.walDir, &s.to, &s.force, &s.Flags.Yes)
	if disk.Exists(s.to) { // a snapshot file is never overwritten
		return append(flags, "--to", "NEW_FILE")
	}
	return append(flags, s.Repeat(&s.to)...)
}

// unpackBeside opens files on the disk of the result.
func (s survivors) unpackBeside(to string) func(context.Context, string) (*foreign.File, error) {
	return func(ctx context.Context, name string) (*foreign.File, error) {
		f, err := fromfile.Unpack(ctx, s.Session, name, cmp.Or(s.Flags.SpoolDir, filepath.Dir(to)))
		if err == nil {
			s.Note("reading %s", f)
			fromfile.Warn(s.Call, f)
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
