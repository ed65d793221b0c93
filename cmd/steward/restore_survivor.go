package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/endpoint"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/survivor"
)

func restoreSurvivorCommand() *cli.Command {
	return &cli.Command{
		Name:      "survivor",
		Usage:     "recover a cluster without a quorum from the data that is left",
		UsageText: "steward restore survivor [--from PATH]... [--plan | --single] [flags]",
		Description: `If most members are permanently lost, run it on a master that is left. It reads the data directory, or those that you name with --from, and
says what they prove. The best one becomes a snapshot file, with the last writes that a plain --force-new-cluster would lose, and is compared with
the store. On a terminal, or with --plan or one of a plan's flags, a restore plan follows. Otherwise it prints the commands that restore the file,
which has the cluster's secrets in plain text. docs/restore/lost-quorum.md explains it.

   steward restore survivor
   steward restore survivor --single --gone m2,m3
   steward restore survivor --from /var/lib/etcd --from /mnt/m2/var/lib/etcd`,
		Flags:  survivorFlags(),
		Action: command.Restoring(restoreSurvivor),
	}
}

func survivorFlags() []cli.Flag {
	return append([]cli.Flag{
		command.ListFlag("from",
			"`PATH` of a data directory, archive or snapshot; may be repeated (default: etcd's own)"),
		command.TextFlag("wal-dir", "`DIR` of the write-ahead log, if it is not inside the only --from"),
		&cli.StringFlag{Name: "to", Usage: "snapshot `FILE` to write", DefaultText: "below " + command.DefaultState},
		command.TextFlag("etcd-binary", "etcd program `FILE` to replay the log with (default: this machine's)"),
		command.BoolFlag("database-only", "do without the write-ahead logs, if etcd cannot replay them"),
		command.TextFlag("force", "continue although the quorum is not lost, for this `REASON`"),
		command.TextFlag("use", "`HISTORY` to restore: survivor or store (default: the one that includes the other)"),
		command.BoolFlag("in-place", "start the etcd of a single member once with force-new-cluster"),
		command.BoolFlag("plan", "stop this machine's etcd, and continue with a restore plan for all masters"),
		command.DryRunFlag(),
	}, slices.DeleteFunc(survivorPlanFlags(), func(f cli.Flag) bool {
		// A clone must not add backups to the repository of a cluster that continues.
		return f.Names()[0] == "dry-run" || f.Names()[0] == "clone"
	})...)
}

// survivors is a run of `restore survivor` on a machine.
type survivors struct {
	*command.Session
	machine *host.Machine
}

func restoreSurvivor(ctx context.Context, session *command.Session) error {
	command.BoundMemory()
	s := survivors{session, host.Detect("/")}
	if s.Bool("in-place") {
		return s.forceInPlace(ctx)
	}
	if side := s.winner(nil); side != survivor.Survivor && side != survivor.Store {
		return s.Usage("--use %q: want survivor or store", side)
	}
	o, err := s.options()
	if err != nil {
		return err
	}
	switch planned, err := s.leadsToPlan(ctx); {
	case err != nil:
		return err
	case planned:
		return s.restoreByPlan(ctx, o)
	}
	r, h, err := s.makeSnapshot(ctx, o)
	if err != nil {
		return err
	}
	if !s.Bool("dry-run") {
		return s.answerNext(r, h)
	}
	if err := s.Answer(r.Verdict, r.Verdict.Print); err != nil {
		return err
	}
	s.Note("dry run: nothing was changed")
	return nil
}

// restoreByPlan leads from an etcd without a quorum to a restored cluster.
func (s survivors) restoreByPlan(ctx context.Context, o survivor.Options) error {
	resume, err := s.stopOwn(ctx, o.From)
	if err != nil {
		return err
	}
	s.machine = host.Detect("/")
	single := false
	r, h, err := s.makeSnapshot(ctx, o)
	if err == nil {
		single, err = s.choosePoint(ctx, r, h)
	}
	if err != nil {
		return errors.Join(err, resume())
	}
	if err = restoreCluster(ctx, s.Session, single); err == nil || s.Opened {
		return err
	}
	if s.ChosenPoint != nil {
		s.Note("the survivor stays in the store: `steward restore plan --id %s` restores it", s.ChosenPoint.ID)
	}
	return errors.Join(err, resume())
}

// makeSnapshot makes the snapshot file, and compares it with the store. A dry run has only the verdict.
func (s survivors) makeSnapshot(ctx context.Context, o survivor.Options) (r survivor.Result,
	h *survivor.History, err error,
) {
	c, err := survivor.Examine(ctx, o)
	defer func() { _ = c.Close() }()
	if err != nil && len(c.Ranked) > 0 {
		err = cmp.Or(s.Preview(c.Print), err)
	}
	if err != nil || s.Bool("dry-run") {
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
		Force: s.String("force"), DatabaseOnly: s.Bool("database-only"), To: s.String("to"), Ask: s.running,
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
	own, missing := s.machine.Etcd(s.String("etcd"))
	o.Programs = setup.Binaries(s.machine, own)
	self := ownProgram()
	o.Own, o.Checker = []string{self, serveName}, survivor.Checker{self, checkerName, "--"}
	if path := s.String("etcd-binary"); path != "" {
		o.Programs, o.Own = []string{path}, nil
	}
	from := s.Words("from")
	switch {
	case len(from) > 1 && s.IsSet("wal-dir"):
		return o, s.Usage("--wal-dir needs exactly one --from")
	case len(from) > 0:
		for _, dir := range from {
			d := survivor.Source{Path: dir, WALDir: s.String("wal-dir")}
			if missing == nil && isDataDir(own, dir) {
				d.Stop = s.stopping(own)
			}
			o.From = append(o.From, d)
		}
	case missing != nil:
		return o, fail.New(fail.Usage, missing, "name the data directory with --from DIR")
	default:
		d := survivor.Source{Stop: s.stopping(own)}
		if d.Path, err = own.DataDir(); err == nil {
			d.WALDir, err = own.WALDir()
		}
		if err != nil {
			return o, err
		}
		d.WALDir = cmp.Or(s.String("wal-dir"), d.WALDir)
		o.From = []survivor.Source{d}
	}
	return o, nil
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
	text := fmt.Sprintf("mkdir -p %s && %s", parked,
		restore.Command{Args: []string{"mv", e.Manifest, parked}})
	// A kubelet that has reached no API server since its start stops nothing.
	if pid := s.machine.PodProcess(e); pid > 0 {
		text += fmt.Sprintf("; if etcd still runs after a minute: kill %d", pid)
	}
	return text
}

// askable leaves out unix sockets, and whatever else a database has for a client URL.
func askable(urls []string) []string {
	return slices.DeleteFunc(slices.Clone(urls), func(u string) bool {
		_, err := endpoint.Access{}.Parse(u)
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
		s.Note("warning: the other members were not asked: %v", err)
		return nil
	}
	for _, a := range v.Answering() {
		all = append(all, survivor.Running{
			Cluster: object.ClusterID(a.ClusterID), Member: datadir.MemberID(a.MemberID),
		})
	}
	return all
}

// next returns the commands that restore the snapshot on this machine.
func (s survivors) next(r survivor.Result) (all []string) {
	add := func(args ...string) { all = append(all, restore.Command{Args: args}.String()) }
	place := command.RestorePlace(s.Session, s.machine)
	for _, m := range r.Best().Members {
		if place.Name == "" && m.Name == r.Best().Name && len(m.PeerURLs) > 0 {
			place.Name, place.PeerURL = m.Name, m.PeerURLs[0]
		}
	}
	dirs, start := []string{cmp.Or(place.DataDir, "/var/lib/etcd"), ""}, []string(nil)
	if own, err := s.machine.Etcd(s.String("etcd")); err == nil {
		dirs[1], _ = own.WALDir()
		switch own.Kind {
		case host.StaticPod:
			start = []string{"mv", own.Parked, own.Manifest}
		case host.Unit: // systemd may start it again after a crash
			add("systemctl", "stop", own.Unit)
			start = []string{"systemctl", "start", own.Unit}
		case host.Container:
			add(own.Runtime, "stop", own.Name)
			start = []string{own.Runtime, "start", own.Name}
		}
	}
	for _, args := range asideCommands(dirs, disk.AsideSuffix(time.Now())) {
		add(args...)
	}
	command := []string{"steward", "restore", "data-dir", "--from-file", r.File}
	if name := s.String("etcd"); name != "" {
		command = append(command, "--etcd", name)
	}
	if restore.EtcdHere(s.machine, s.String("etcd"), "") != nil { // then it knows the rest
		add(append(command, "--single")...)
	} else {
		name, url := cmp.Or(place.Name, "NAME"), cmp.Or(place.PeerURL, "https://ADDRESS:2380")
		add(append(command, "--data-dir", dirs[0], "--name", name, "--initial-cluster", name+"="+url,
			"--initial-advertise-peer-urls", url)...)
	}
	if !slices.Contains(start, "") && start != nil {
		add(start...)
	}
	return all
}

// asideCommands returns what moves the data of these directories away. Some may be missing, or "".
func asideCommands(dirs []string, suffix string) (all [][]string) {
	for _, dir := range dirs {
		if dir == "" {
			continue
		}
		dir, err := disk.FollowLinks(dir)
		if err != nil {
			continue
		}
		if d, err := disk.Inspect(dir); err == nil && d.Exists && !d.Empty {
			all = append(all, d.AsideCommands(suffix)...)
		}
	}
	return all
}

// answerNext prints the result, and the commands that restore the history that wins.
func (s survivors) answerNext(r survivor.Result, h *survivor.History) error {
	steward := func(words ...string) string {
		return restore.Command{Args: slices.Concat([]string{"steward"}, words, s.CommonArgs())}.String()
	}
	side, fromStore := s.winner(h), steward("restore", "plan")
	next := []string{} // a script must not pick a side of a fork
	if side == survivor.Store {
		next = []string{fromStore}
	} else if side != "" || h.Relation != survivor.Forked {
		next = s.next(r)
	}
	return s.Answer(struct {
		survivor.Result
		History *survivor.History `json:"history,omitempty"`
		Next    []string          `json:"next"`
	}{r, h, next}, func(p *term.Page) {
		r.Print(p)
		h.Print(p)
		section := func(title string, commands ...string) {
			p.Line("")
			p.Line("%s", title)
			for _, line := range commands {
				p.Line("  %s", line)
			}
		}
		if len(next) == 0 {
			section("To choose, " + useHint + ".")
			return
		}
		if side != survivor.Store {
			section("Once etcd is stopped on all members, restore a cluster of one here:", next...)
			if s.Config.Store != "" {
				section("Or restore it on several masters, as a backup with the ID that the first command prints:",
					steward("backup", "create", "--from-file", r.File), steward("restore", "plan", "--id", "ID"))
			}
		}
		if side != survivor.Survivor {
			section("To restore the store's history instead of this file:", fromStore)
		}
	})
}
