package survivor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/input"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

// InPlace starts this machine's etcd once with force-new-cluster, checks it, and starts it again without.
// The cluster keeps its ID, so this is for the data of a single member only.
type InPlace struct {
	Control *control.Control
	Etcd    *host.Workload
	// Source is the data directory of Etcd. Checker and Ask are those of [Options].
	Source  Source
	Checker Checker
	Ask     func(ctx context.Context, urls []string) []Running
	// Access has the credentials of a client.
	Access probe.Access
	// State is root's directory for the journal.
	State string
	Say   func(format string, a ...any)
}

// Started describes the etcd that runs afterwards.
type Started struct {
	Revision int64 `json:"revision"`
	// Kept are the previous directories.
	Kept []string `json:"kept"`
}

var (
	newIdentityHint = hint.F("restore it with a new identity: {steward restore survivor}")
	resumeHint      = hint.F("resume: {steward restore survivor --in-place}")
)

// Check reads the directory, and refuses unless its member is the whole cluster. It changes nothing.
func (p *InPlace) Check(ctx context.Context) (Verdict, error) {
	if err := p.Control.Machine.Refuse(host.Restore); err != nil {
		return Verdict{}, err
	}
	if err := cmp.Or(p.Etcd.Changeable(), disk.CheckReplaceable(p.Source.Path)); err != nil {
		return Verdict{}, err
	}
	if wal := p.Source.WALDir; wal != "" && len(p.directories()) == 1 {
		if d, err := disk.Inspect(wal); err == nil && d.Mount { // a rename would take the mount along
			return Verdict{}, fail.Refused(fmt.Errorf("%s is mounted inside the data directory", wal),
				newIdentityHint)
		}
	}
	c, err := Examine(ctx, Options{
		From: []Source{p.Source}, Checker: p.Checker, Ask: p.Ask, Force: "a single member",
	})
	if err == nil {
		err = refuseInPlace(c.Best(), c.running)
	}
	return c.Verdict, errors.Join(err, c.Close())
}

// refuseInPlace refuses if another member can exist: it would reach the forced one, and shut itself down.
func refuseInPlace(d *Directory, running []Running) error {
	var why string
	switch {
	case len(d.Members) != 1:
		why = fmt.Sprintf("its cluster has %d members, and the others would shut down", len(d.Members))
	case d.Flaw != "":
		why = d.Flaw
	case d.Doubt != "":
		why = d.Doubt
	case d.Obstacle != "":
		why = d.Obstacle
	case d.reconfigured > d.Applied.Index:
		why = "its write-ahead log ends with a change of members"
	case slices.ContainsFunc(running, func(r Running) bool { return r.Cluster == d.Cluster }):
		why = fmt.Sprintf("a member of its cluster %s runs elsewhere", d.Cluster)
	default:
		return nil
	}
	return fail.Refused(fmt.Errorf("%s cannot be forced in place: %s", d.Path, why), newIdentityHint)
}

// Run forces etcd, or resumes an interrupted run.
func (p *InPlace) Run(ctx context.Context) (s Started, err error) {
	lock, err := p.lockJournal()
	if err != nil {
		return s, err
	}
	defer func() { _ = lock.Close() }()
	j, err := p.readJournal()
	resumed := j != nil
	if err == nil && !resumed {
		j, err = p.prepareCopy(ctx)
	}
	if err != nil {
		return s, err
	}
	var failed error
	if !j.Forced { // never twice: the first start may have acknowledged writes that a second one drops
		if err := p.replaceData(j); err != nil {
			return s, fail.Hint(err, resumeHint)
		}
		if resumed { // a person may have started etcd, and added members
			_, failed = p.Check(ctx)
		}
		if failed == nil {
			failed = p.startForced(ctx, j)
		}
	}
	if err := p.startUnforced(context.WithoutCancel(ctx), j); err != nil {
		return s, fail.Hint(errors.Join(failed, err), resumeHint)
	}
	if failed == nil {
		s.Revision, failed = p.awaitLeader(ctx, j)
	}
	s.Kept = j.Kept
	return s, fail.Hint(failed, hint.F("force-new-cluster is removed; for the state of etcd: {steward doctor}"))
}

// prepareCopy holds etcd, and builds the directories that it will start on.
func (p *InPlace) prepareCopy(ctx context.Context) (_ *journal, err error) {
	if !p.Etcd.Held {
		defer func() {
			if err != nil {
				err = errors.Join(err, p.Control.Release(context.WithoutCancel(ctx), p.Etcd))
			}
		}()
	}
	if err := p.removeJournal(); err != nil { // a stale one would count again once etcd is held
		return nil, err
	}
	if err := p.Control.Fence(ctx, p.Say, p.Etcd, nil, nil); err != nil {
		return nil, err
	}
	v, err := p.Check(ctx) // etcd may have run since the person was asked
	if err != nil {
		return nil, err
	}
	d := v.Best()
	j := &journal{Tag: disk.AsideSuffix(time.Now()), Cluster: d.Cluster, Index: d.Last.Index}
	p.Say("copying %s", d.Path)
	if err := p.buildSuccessors(ctx, d, j.Tag); err != nil {
		return nil, err
	}
	return j, p.writeJournal(j)
}

func (p *InPlace) replaceData(j *journal) error {
	for _, dir := range p.directories() {
		aside, _, err := disk.SetAside(dir, j.Tag, disk.Contained) // its successor is a copy
		if err == nil {
			err = disk.Succeed(dir, j.Tag)
		}
		if err != nil {
			return err
		}
		p.Say("keeping the previous data in %s", aside)
		j.Kept = append(j.Kept, aside)
	}
	j.Forced = true
	return p.writeJournal(j)
}

func (p *InPlace) startForced(ctx context.Context, j *journal) error {
	p.Say("starting %s with force-new-cluster", p.Etcd.Name)
	if err := control.ForceNewCluster(ctx, p.Control.Machine, p.Etcd, j.Tag); err != nil {
		return err
	}
	if err := p.launchEtcd(ctx); err != nil {
		return err
	}
	_, err := p.awaitLeader(ctx, j)
	return err
}

func (p *InPlace) startUnforced(ctx context.Context, j *journal) error {
	p.Say("removing force-new-cluster")
	if err := p.Control.Fence(ctx, p.Say, p.Etcd, nil, nil); err != nil {
		return err
	}
	if err := control.UndoForceNewCluster(p.Control.Machine, p.Etcd, j.Tag); err != nil {
		return err
	}
	p.Say("starting %s as configured", p.Etcd.Name)
	if err := p.launchEtcd(ctx); err != nil {
		return err
	}
	return p.removeJournal()
}

func (p *InPlace) launchEtcd(ctx context.Context) error {
	if err := p.Control.Release(ctx, p.Etcd); err != nil { // it also reloads systemd
		return err
	}
	if err := p.Control.WakeKubelet(ctx, p.Say, p.Etcd); err != nil {
		return err
	}
	return p.Control.Begin(ctx, p.Etcd)
}

const (
	pollEvery   = 200 * time.Millisecond
	absentLimit = time.Minute // without a process, in total: etcd may crash and be restarted
)

// awaitLeader waits until etcd leads a cluster of one that has applied the whole log. It returns the
// revision.
func (p *InPlace) awaitLeader(ctx context.Context, j *journal) (int64, error) {
	access := p.Access
	access.Endpoints, access.Others = p.Etcd.ClientURLs(), nil
	if len(access.Endpoints) == 0 { // etcd's default
		access.Endpoints = p.Etcd.URLs("listen-client-urls")
	}
	var absent time.Duration
	for began := time.Now(); ; {
		asked := time.Now()
		v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
		if err != nil {
			return 0, err
		}
		for _, a := range v.Answering() {
			if a.ClusterID == uint64(j.Cluster) && a.Leader == a.MemberID && a.Applied > j.Index &&
				(len(a.Members) == 1 || a.AuthRefused) {
				return a.Revision, nil
			}
		}
		if err := wait.Sleep(ctx, pollEvery); err != nil {
			return 0, err
		}
		if pid, err := p.Control.Running(ctx, p.Etcd); err == nil && pid <= 0 {
			absent += time.Since(asked)
		}
		if absent > absentLimit || time.Since(began) > readyWithin {
			return 0, fmt.Errorf("%s does not lead a cluster of one after %v", p.Etcd.Label(),
				time.Since(began).Round(time.Second))
		}
	}
}

// directories returns the data directory, and that of the log if it is outside of it.
func (p *InPlace) directories() []string {
	if s := p.Source; s.WALDir != "" && !strings.HasPrefix(s.WALDir, s.Path+"/") {
		return []string{s.Path, s.WALDir}
	}
	return []string{p.Source.Path}
}

// buildSuccessors copies a directory for etcd's user, with the whole log committed. So the original stays
// unchanged, and root writes to no file that another user controls.
func (p *InPlace) buildSuccessors(ctx context.Context, d *Directory, tag string) (err error) {
	uid, gid, err := control.RunsAs(p.Control.Machine, p.Etcd)
	if err != nil {
		return err
	}
	size, err := d.size()
	if err != nil {
		return err
	}
	var copies, successors []string
	for _, dir := range p.directories() {
		next, failed := disk.SuccessorPath(dir, tag)
		if failed != nil {
			return failed
		}
		s, failed := rebuild.NewScratchDir(filepath.Dir(next), size+copyGrowth)
		if failed != nil {
			return fail.Hint(failed, "make room for a copy of "+dir+" on its disk")
		}
		defer s.Remove(&err)
		copies, successors = append(copies, s.Beside(copyName)), append(successors, next)
	}
	copied := filesOf(copies[0], "")
	if len(copies) > 1 {
		copied.wal = copies[1]
	} else if inside, ok := strings.CutPrefix(p.Source.WALDir, p.Source.Path); ok {
		copied.wal = copies[0] + inside
	}
	if err := d.copyTo(ctx, copied); err != nil {
		return err
	}
	if err := commitLast(copied); err != nil {
		return err
	}
	for i, next := range successors {
		if err := handOver(copies[i], next, uid, gid); err != nil {
			return err
		}
	}
	return nil
}

// handOver gives a private directory its owner and its name, durably.
func handOver(dir, name string, uid, gid int) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	if err := fs.WalkDir(root.FS(), ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := root.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(f.Chown(uid, gid), f.Sync(), f.Close()) //nolint:gosec // opened below root
	}); err != nil {
		return err
	}
	if err := plaintext.Publish(func() error { return os.Rename(dir, name) }); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(name))
}

// A journal exists from the moment at which the copy is complete until etcd is started without the flag.
type journal struct {
	Tag     string           `json:"tag"`
	Cluster object.ClusterID `json:"cluster_id"`
	Index   uint64           `json:"last_index"`
	// Forced means that the copy is in place, and that etcd may have been started with the flag.
	Forced bool     `json:"forced"`
	Kept   []string `json:"kept"`
}

func (p *InPlace) journalPath() string {
	return filepath.Join(p.State, "in-place-"+url.PathEscape(p.Etcd.Name)+".json")
}

// Interrupted reports whether Run resumes an earlier run.
func (p *InPlace) Interrupted() (bool, error) {
	j, err := p.readJournal()
	return j != nil, err
}

// readJournal returns nil if there is nothing to resume. An etcd that is neither held nor forced may have run
// for months since: the copy and the kept settings are stale then.
func (p *InPlace) readJournal() (*journal, error) {
	text, err := input.ReadFile(p.journalPath(), input.MaxFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	j := &journal{}
	if err == nil {
		err = json.Unmarshal(text, j)
	}
	if err != nil {
		return nil, fmt.Errorf("read the journal %s: %w", p.journalPath(), err)
	}
	next, err := disk.SuccessorPath(p.Source.Path, j.Tag)
	if err != nil {
		return nil, err
	}
	if !j.Forced && disk.Exists(filesOf(next, "").db) && disk.Exists(filesOf(p.Source.Path, "").db) {
		return nil, nil // nothing was renamed yet, and a new copy cannot be stale
	}
	if p.Etcd.Held || j.Forced && p.Etcd.Value("force-new-cluster") != "" {
		return j, nil
	}
	return nil, nil
}

func (p *InPlace) writeJournal(j *journal) error {
	text, err := json.Marshal(j)
	if err != nil {
		return err
	}
	return atomicfile.Write(p.journalPath(), text, 0o600)
}

func (p *InPlace) removeJournal() error {
	if err := os.Remove(p.journalPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return atomicfile.SyncDir(p.State)
}

func (p *InPlace) lockJournal() (*os.File, error) {
	dir, err := os.Open(p.State)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = dir.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fail.Refused(errors.New("another steward is forcing etcd here"), "wait for it to end")
		}
		return nil, fmt.Errorf("lock %s: %w", p.State, err)
	}
	return dir, nil
}
