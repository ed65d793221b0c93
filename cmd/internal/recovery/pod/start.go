package pod

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/restore"
)

// Options say what a member may do if all members prove to be empty.
type Options struct {
	// MayFound begins an empty cluster, MayRestore restores the newest point, and Origin copies the cluster
	// of another store.
	MayFound, MayRestore bool
	Origin               string
	// PassesFlags vouches that a wrapper of etcd passes its arguments on.
	PassesFlags bool
	// CopyTo is a directory into which this program is only copied, for an init container.
	CopyTo string
}

// Start checks the data, and becomes the etcd that a command line starts.
func Start(ctx context.Context, c *session.Session, o Options, argv []string) error {
	mayBegin := o.MayFound || o.MayRestore || o.Origin != ""
	switch {
	case o.CopyTo != "" && (len(argv) > 0 || mayBegin || o.PassesFlags || c.Flags.DryRun):
		return c.Usage("--copy-to takes no command, and no other flag")
	case o.CopyTo != "":
		return copySelf(c, o.CopyTo)
	}
	e, err := findEtcd(c, argv)
	if err != nil {
		return err
	}
	if o.PassesFlags {
		e.route, e.wrapper = byFlags, ""
	}
	if len(e.configured) == 0 && mayBegin {
		return c.Usage("etcd lacks --initial-cluster: name the first member in it, or each would found a cluster")
	}
	m := &member{Session: c, Options: o, etcd: e, restoreDir: restores.DataDir}
	if c.Flags.DryRun {
		return m.show(ctx)
	}
	if slices.Contains(e.environ, firstBackupMark) {
		return m.takeFirstBackup(ctx)
	}
	first, err := m.prepare(ctx)
	m.closePort()
	if err != nil {
		return err
	}
	m.startFirstBackup()
	m.noteServed()
	return e.become(first)
}

// findEtcd returns the command after --. For a dry run, the member of this container will do.
func findEtcd(c *session.Session, argv []string) (*etcd, error) {
	if len(argv) == 0 && c.Flags.DryRun {
		running, err := Find(c)
		if err != nil {
			return nil, err
		}
		if running == nil {
			return nil, c.Usage("no member runs behind steward in this container: name etcd's command after --")
		}
		return running.member.etcd, nil
	}
	if len(argv) == 0 {
		return nil, c.Usage("missing etcd's command after --")
	}
	e, err := readEtcd(argv, os.Environ(), "")
	if err != nil {
		return nil, err
	}
	err = e.findProgram()
	if err != nil {
		return nil, c.Usage("cannot run etcd: %w", err)
	}
	return e, nil
}

// A member is this pod's, before its etcd runs.
type member struct {
	*session.Session
	Options
	etcd   *etcd
	disk   recovery.Disk
	memory memory
	port   *peerPort // nil until it is held
	// restoreDir is [restores.DataDir].
	restoreDir func(context.Context, *session.Session, restores.DataDirOptions) (restore.Result, error)
	// earlier are the peers of the last look that has read the store.
	earlier []recovery.Peer
	// staged describes the restore point that lies ready, and announced the last that was tried.
	staged, announced string
	// restoreFailure is that of the last restore, which is not repeated before retryAt.
	restoreFailure error
	retryAt        time.Time
	// requestApplied is when a person's request was last the right step, or first read.
	requestApplied time.Time
	// cause is why it joins.
	cause string
	// isKept reports that a person has chosen this member's history for this start.
	isKept bool
	// hasBackedUp is set once this process has taken the first backup of a restored cluster.
	hasBackedUp bool
	warned      []string
}

// warn says each thing once.
func (m *member) warn(what string, why error) {
	if !slices.Contains(m.warned, what) {
		m.warned = append(m.warned, what)
		m.Note("steward: warning: %s: %v", what, why)
	}
}

// The pause between two looks grows, since each lists the store.
const (
	shortPause = time.Second
	longPause  = 10 * time.Second
)

// prepare returns when etcd may start. first is zero if it starts on data that is there.
func (m *member) prepare(ctx context.Context) (first bootstrap, err error) {
	err = m.etcd.finishInstall()
	if err == nil {
		err = m.inspect(ctx)
	}
	if err != nil {
		return first, err
	}
	said, since := "", time.Now()
	for {
		first, err = m.step(ctx)
		_, isPending := errors.AsType[pendingError](err)
		if !isPending || ctx.Err() != nil {
			return first, err
		}
		if err.Error() != said {
			said, since = err.Error(), time.Now()
			m.Note("steward: waiting: %s", term.Clean(said))
		}
		err = wait.Sleep(ctx, min(shortPause+time.Since(since)/10, longPause))
		if err != nil {
			return first, err
		}
	}
}

// inspect reads the disk. A misspelt --data-dir looks like a lost one, so etcd must then accept its flags
// first.
func (m *member) inspect(ctx context.Context) error {
	err := m.readDisk(ctx)
	switch {
	case err != nil:
		return err
	case m.disk.State == recovery.Sound:
		m.checkListedURL()
		return nil
	case m.etcd.route != untried:
		return m.etcd.checkFlags(ctx)
	}
	err = m.holdPort() // an etcd that escapes the trial cannot start either
	if err != nil {
		return err
	}
	return m.etcd.tryWrapper(ctx)
}

// checkListedURL warns of a peer URL that etcd ignores as long as it has its data.
func (m *member) checkListedURL() {
	for _, listed := range m.disk.Voters {
		if listed.ID == m.disk.Member && !m.etcd.isOwn(listed.PeerURL) {
			m.warn("the member list has this member at "+listed.PeerURL, fmt.Errorf(
				"etcd's settings say %s; correct them, or the list with steward member update", m.etcd.peerURLs[0]))
		}
	}
}

// A pendingError is a reason to look again. Ending instead would make a kubelet pause for up to five minutes.
type pendingError struct{ reason string }

func (e pendingError) Error() string { return e.reason }

func pending(err error) error {
	if err == nil {
		return nil
	}
	advice := session.AdviceFor(err)
	if advice.String() == "" {
		return pendingError{err.Error()}
	}
	return pendingError{fmt.Sprintf("%s. Next: %s", strings.TrimSuffix(err.Error(), "."), advice)}
}

// step looks once, and does what follows.
func (m *member) step(ctx context.Context) (bootstrap, error) {
	asked := m.etcd.readRequest()
	if m.disk.State != recovery.Sound || asked != nil {
		err := m.holdPort()
		if err != nil {
			return bootstrap{}, err
		}
	}
	// It comes before the look, so that of two members that would found a cluster, one sees the other.
	if asked != nil && asked.Action == recovery.Restore {
		m.announce(recovery.Restoring)
	} else {
		m.announce(m.peerState())
	}
	s := m.look(ctx, asked != nil)
	c, err := m.choose(s.Pod, asked)
	if err != nil || ctx.Err() != nil {
		return bootstrap{}, cmp.Or(ctx.Err(), err)
	}
	err = m.remember(memory{s.Remembered(c), m.memory.Joins, m.memory.Restored})
	if err != nil {
		m.warn("this member will forget what has become of its cluster", err)
	}
	if c.Action != recovery.Start && c.Action != recovery.Refuse {
		err = cmp.Or(m.holdPort(), m.checkRoute(ctx, c.Action))
		if err != nil { // without the request, a sound member starts again
			return bootstrap{}, errors.Join(err, m.etcd.dropRequest())
		}
	}
	return m.take(ctx, s, c, asked)
}

func (m *member) take(ctx context.Context, s *sight, c recovery.Choice, asked *request) (bootstrap, error) {
	if c.Action == recovery.Start || c.Action == recovery.Found || c.Action == recovery.Survive {
		m.Note("steward: %s", term.Clean(strings.TrimSpace(c.Found+" "+c.Does)))
	}
	switch c.Action { //nolint:exhaustive // no other is chosen in a pod
	case recovery.Start:
		if c.Use == recovery.UseSurvivor && asked != nil {
			m.isKept = true
			m.tellKept(ctx)
		}
		return bootstrap{}, m.etcd.dropRequest()
	case recovery.Rejoin:
		first, err := m.join(ctx, s, c)
		return first, pending(err)
	case recovery.Found:
		return m.found()
	case recovery.Restore, recovery.Clone:
		return bootstrap{}, m.restore(ctx, s.Pod, c, asked)
	case recovery.Survive:
		return bootstrap{}, m.survive(ctx, c, asked)
	}
	return bootstrap{}, cmp.Or(m.holdPort(), pending(fail.Hint(errors.New(c.Found), c.Next)))
}

// tellKept lets the waiting members of this cluster hear a person's choice, which etcd could not tell them.
func (m *member) tellKept(ctx context.Context) {
	m.announce(recovery.Kept)
	isWaiting := func(a answer) bool { return a.State == recovery.HasData && a.Cluster == m.disk.Cluster }
	// One that misses it names the same command in its own log.
	_, _ = wait.Until(ctx, shortPause, longPause+storeLimit, func() (bool, error) {
		return !slices.ContainsFunc(m.etcd.askAll(ctx, m.named(), nil), isWaiting), nil
	})
}

// show says what a start would do now. Beside a running etcd, it says what one on an empty volume would do.
func (m *member) show(ctx context.Context) error {
	err := m.readDisk(ctx)
	isRunning := m.disk.State == recovery.InUse
	if err != nil && !isRunning {
		return err
	}
	if m.disk.State != recovery.Sound {
		err = m.etcd.checkFlags(ctx)
	}
	if err != nil {
		return err
	}
	lead, refused := "", errors.New("etcd would not start yet")
	var c recovery.Choice
	if isRunning {
		c = m.rehearseLoss(ctx)
		lead = "If this member lost its volume now: "
		refused = fmt.Errorf("an etcd runs on %s, and could not heal", m.etcd.dir)
	} else {
		c = recovery.AtStart(m.lookTwice(ctx, false).Pod)
	}
	err = m.Answer(c, func(p *term.Page) {
		p.Line("%s%s", lead, c.Found)
		if c.Does != "" {
			p.Line("Would do: %s", c.Does)
		}
		switch {
		case m.etcd.wrapper != "" && c.Action != recovery.Start: // a script may change things, so it is not run
			p.Line("Not checked: whether %s passes steward's settings on to etcd. If not, it cannot heal.", m.etcd.wrapper)
		case isRunning && c.Action != recovery.Refuse:
			p.Line("It could heal.")
		}
	})
	switch {
	case err != nil || c.Action != recovery.Refuse:
		return err
	case isRunning:
		return fail.Refused(refused, c.Next)
	}
	return fail.Refused(session.Answered(refused), c.Next)
}

// rehearseLoss returns the choice of this member if its etcd were down, and its volume empty.
func (m *member) rehearseLoss(ctx context.Context) recovery.Choice {
	m.disk, m.memory = recovery.Disk{State: recovery.NoData, Dir: m.etcd.dir}, memory{}
	s := m.look(ctx, true)
	c := recovery.AtStart(s.Without())
	configured, err := m.session()
	refusal := recovery.Choice{Order: recovery.Order{Action: recovery.Refuse}}
	if c.Wait == recovery.WaitQuorum {
		refusal.Found, refusal.Next = "The others would have no quorum.", hint.Plain("run at least three voters")
		return refusal
	}
	if c.Action == recovery.Refuse || err != nil {
		return c
	}
	cluster, err := configured.Cluster()
	isOwn := func(listed recovery.Member) bool { return m.etcd.isOwn(listed.PeerURL) }
	switch {
	case c.Action == recovery.Rejoin && (err != nil || !cluster.Heal.Promote):
		refusal.Found = "It would join, and stay a learner."
		refusal.Next = hint.Plain("run stewardd with heal: {promote: true}, and give this member the same configuration")
	case c.Action == recovery.Rejoin && !slices.ContainsFunc(s.Store.Members, isOwn):
		refusal.Found = "The store does not list this member, so stewardd does not back this cluster up there."
		refusal.Next = hint.F("start stewardd; in its pod: {steward health}")
	case c.Action == recovery.Found, c.Action == recovery.Clone:
		refusal.Found = "The store has no backup of it."
		refusal.Next = hint.F("start stewardd; in its pod: {steward health}")
	case c.Action == recovery.Restore && s.unopened != nil:
		refusal.Found = "Its backups could not be opened: " + s.unopened.Error() + "."
		refusal.Next = hint.Plain("give this member the age identity")
	default:
		return c
	}
	return refusal
}

// copySelf stands in for cp, which the image lacks. A rename replaces a copy that is running.
func copySelf(c *session.Session, dir string) error {
	own, err := os.Executable()
	if err != nil {
		return err
	}
	from, err := os.Open(own)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }() // it was only read
	path := filepath.Join(dir, "steward")
	to, err := os.OpenFile(path+".part", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o755) //nolint:gosec // a program
	if errors.Is(err, os.ErrNotExist) {
		return fail.Hint(err, hint.Plain("mount a volume there, which etcd's container mounts too"))
	}
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	err = errors.Join(err, to.Sync(), to.Close())
	if err == nil {
		err = os.Rename(to.Name(), path)
	}
	if err == nil {
		c.Note("copied to %s", path)
	}
	return err
}
