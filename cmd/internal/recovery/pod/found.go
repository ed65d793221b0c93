package pod

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/operation/backups"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/restore"
	"etcd-steward/restore/survivor"
)

// found begins an empty cluster. The random token gives it an ID that no old disk has.
func (m *member) found() (bootstrap, error) {
	var pairs []string
	for _, url := range m.etcd.peerURLs {
		pairs = append(pairs, m.etcd.name+"="+url)
	}
	return bootstrap{cluster: strings.Join(pairs, ","), state: "new", token: rand.Text()}, m.etcd.setAside(disk.Unused)
}

// A restore that fails late has downloaded the backup, so the rest before the next grows with its duration.
const (
	restPerAttempt = 4
	longestRest    = 5 * time.Minute
)

// restore builds a restore point. That can take minutes, so only a later look puts it in place.
func (m *member) restore(ctx context.Context, p recovery.Pod, c recovery.Choice, asked *request) error {
	requested := cmp.Or(asked, new(request)).point
	from, unreadable := requested.parse()
	switch {
	case c.Action == recovery.Clone:
		from, unreadable = origin{store: m.Origin}, nil
	case c.Timeline != "" && requested.Text == "" && unreadable == nil:
		from.At.Timeline, unreadable = object.ParseTimeline(c.Timeline)
	}
	if unreadable != nil {
		return pending(errors.Join(unreadable, m.etcd.dropRequest()))
	}
	wanted := fmt.Sprint(p.Store.Timeline, " ", p.Store.Revision, from)
	if m.staged == wanted {
		m.Note("steward: starting the restored data as a cluster of one")
		return m.install(asked)
	}
	m.staged = ""
	if m.announced != c.Does { // a restore that fails is tried again and again
		m.announced, m.retryAt = c.Does, time.Time{}
		m.Note("steward: %s", term.Clean(strings.TrimSpace(c.Found+" "+c.Does+" "+c.Loses)))
	}
	if time.Now().Before(m.retryAt) {
		return m.restoreFailure
	}
	began := time.Now()
	err := m.build(ctx, requested.Text == "", from)
	if err == nil {
		m.staged = wanted
		return pendingError{"The restore is built. Asking all members again."}
	}
	next := session.AdviceFor(err)
	if _, isOlder := errors.AsType[*point.OlderUsersError](err); isOlder {
		next = adviseOlderUsers(m.etcd.name, c.Action)
	}
	if _, isOpen := errors.AsType[*point.RevokedError](err); isOpen && c.Action != recovery.Clone {
		next = hint.F("to choose: %s", shell().Recover(m.etcd.name))
	}
	if choice, isChoice := errors.AsType[*session.ChoiceError](err); isChoice && c.Action != recovery.Clone {
		next = adviseAnswers(m.etcd.name, choice, requested.Flags)
	}
	if c.Action == recovery.Restore {
		next = hint.Join("; ", next, hint.F("for an earlier point: %s", shell().Recover(m.etcd.name, "--to-time", "TIME")))
	}
	m.restoreFailure = pendingError{fmt.Sprintf("The restore has failed: %v. Next: %s", err, next)}
	m.retryAt = time.Now().Add(min(restPerAttempt*time.Since(began), longestRest))
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if now := m.etcd.readRequest(); now != nil && (asked == nil || !now.At.Equal(asked.At)) {
		m.retryAt = time.Time{} // a person has answered during this attempt
		return m.restoreFailure
	}
	return cmp.Or(m.etcd.dropRequest(), m.restoreFailure)
}

// adviseOlderUsers says how a person accepts them. No request leads to a clone.
func adviseOlderUsers(name string, a recovery.Action) hint.Text {
	const forGood = "set restore.accept_older_users: true in the configuration"
	if a == recovery.Clone {
		return hint.Plain("to accept that, " + forGood)
	}
	once := shell().Recover(name, session.AcceptUsersFlag)
	return hint.F("to accept that once: %s; for every restore, %s", once, forGood)
}

// adviseAnswers says how a person gives each answer. asked are the flags of their request.
func adviseAnswers(name string, choice *session.ChoiceError, asked []string) (all hint.Text) {
	for _, a := range choice.Answers {
		switch {
		case a.Revision != 0:
			all = hint.Join("; ", all, hint.F("%s: %s", a.Label, shell().Recover(name, a.Flags()...)))
		case a.AcceptsDeletions:
			all = hint.Join("; ", all, hint.F("%s: %s", a.Label, shell().Recover(name, slices.Concat(asked, a.Flags())...)))
		}
	}
	return all
}

// build restores a cluster of this member alone into the stage. At the newest point, the clients only go on
// with what they were doing, as after any restart of these pods: their deletions wait for no person.
func (m *member) build(ctx context.Context, isNewest bool, from origin) error {
	e := m.etcd
	err := e.clearStage()
	if err != nil {
		return err
	}
	o := restores.DataDirOptions{Point: from.Point, Member: restore.Options{
		Single: true, DataDir: e.stage(), Name: e.name, InitialAdvertisePeerURLs: e.peerURLs, Clone: from.store != "",
	}}
	o.Member.History.Quota, o.IsNamed = e.settings.Quota(), o.IsNamed || isNewest
	if e.walDir != "" {
		o.Member.WALDir = e.stagedWAL()
	}
	s := m.Step(restores.DataDirOperation.Unless(&o.Member.Clone), m.Shared())
	s.Unattended()
	f := s.Flags
	f.Yes, f.OlderUsers, f.Deletions = true, from.consent.OlderUsers, from.consent.Deletions || isNewest
	f.IgnoreUnverified = f.IgnoreUnverified || from.consent.IgnoreUnverified
	f.AllowUnsigned = cmp.Or(from.consent.AllowUnsigned, f.AllowUnsigned)
	if from.File.Name != "" {
		f.SpoolDir = e.own()
	}
	if from.store != "" {
		s.Set(session.Store, from.store)
	}
	var report restore.Result
	err = m.perform(ctx, s, func(ctx context.Context) (err error) {
		report, err = m.restoreDir(ctx, s, o)
		return err
	})
	if err != nil {
		return err
	}
	m.Note("steward: restored at revision %d", report.Revision)
	for _, part := range []struct {
		label string
		lines []string
	}{{"cleared", report.Cleared}, {"kept", report.Kept}, {"note", report.Notes}} {
		for _, line := range part.lines {
			m.Note("steward: %s: %s", part.label, line)
		}
	}
	return nil
}

// perform runs an operation as a step of this start, with its identities.
func (m *member) perform(ctx context.Context, step *session.Session, do func(context.Context) error) error {
	s, err := m.session()
	if err != nil {
		return err
	}
	step.Person.HasAgreed = true
	if step.Person.Identities, err = s.Identities(); err != nil {
		return err
	}
	return step.Run(ctx, do)
}

// survive does what a person has asked for once. If that fails, the member goes on as it would have.
func (m *member) survive(ctx context.Context, c recovery.Choice, asked *request) error {
	file := filepath.Join(m.etcd.own(), "survivor.db")
	_ = os.Remove(file) // of an attempt that was killed; the data that it was made of is still there
	owned := plaintext.OwnPath(file)
	defer func() { _ = owned.Release() }()
	instead := recovery.Wishes{Gone: asked.Gone, Wiped: asked.Wiped, Use: recovery.UseSurvivor}
	choose := hint.F("to keep this disk's data: %s", shell().Recover(m.etcd.name, instead.Flags()...))
	from, err := m.rescue(ctx, c, file, choose)
	if err == nil {
		err = m.build(ctx, true, from)
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return pending(errors.Join(fmt.Errorf("nothing was changed: %w", err), m.etcd.dropRequest()))
	}
	m.Note("steward: starting a cluster of one; the old data stays in %s under another name", m.etcd.dir)
	return m.install(asked)
}

// install notes the restore first. If it is interrupted, the note costs only a needless backup.
func (m *member) install(asked *request) error {
	next := m.memory
	next.Restored = restoration{At: time.Now().UTC()}
	if asked != nil {
		next.Restored.Point = asked.point.Text
	}
	err := m.remember(next)
	if err != nil {
		return err
	}
	return m.etcd.install()
}

// rescue makes a snapshot file of the disk, and returns the history that wins.
func (m *member) rescue(ctx context.Context, c recovery.Choice, file string, choose hint.Text,
) (from origin, _ error) {
	e, s := m.etcd, m.Step(restores.SurviveOperation, m.Shared())
	s.Unattended()
	var made restores.Survived
	err := m.perform(ctx, s, func(ctx context.Context) (err error) {
		made, err = restores.Survive(ctx, s, restores.SurviveOptions{
			From: []string{e.dir}, WALDir: e.walDir, To: file, EtcdBinary: e.binary,
			Force: c.Reason, Use: survivor.Side(c.Use),
		})
		return err
	})
	if fail.ExitCode(err) == fail.Wanting {
		err = fail.Hint(err, choose)
	}
	if err != nil {
		return from, err
	}
	side, err := winner(made.History, c.Use)
	if side == survivor.Survivor {
		from.File.Name = file
	}
	return from, fail.Hint(err, choose)
}

// winner returns the history to restore. h is nil if the store has no backup. The person has agreed to the
// one that goes further, and cannot be asked again, so a disk that is not behind needs no proof.
func winner(h *survivor.History, use string) (survivor.Side, error) {
	if h == nil || use == recovery.UseSurvivor {
		return survivor.Survivor, nil
	}
	switch examiner.Standing(h) {
	case probe.DiskIncludes, probe.DiskNotBehind:
		return survivor.Survivor, nil
	case probe.DiskIncluded:
		return survivor.Store, nil
	case probe.DiskBehind, probe.DiskUndecided:
	}
	if h.Stored == 0 {
		return "", fmt.Errorf("the store cannot be read, and may go further than this disk: %s", h.Reason)
	}
	return "", fmt.Errorf("the store has revision %d and this disk %d: %s", h.Stored, h.Survived, h.Reason)
}

// Old volumes learn of a recovery only from a backup of the new cluster, and stewardd may be on a node that
// is away with them. So a member that has restored leaves a process beside its etcd, which takes that backup.

// firstBackupMark is in the environment of that process.
const firstBackupMark = "STEWARD_MEMBER_START=first-backup"

// adoptMark is there too if a person has kept this member's history against the cluster that had replaced it.
// Only the store can tell stewardd and the other volumes.
const adoptMark = "STEWARD_MEMBER_KEPT=1"

const firstBackupLimit = time.Hour

func (m *member) startFirstBackup() {
	if !m.isKept && (m.memory.Restored.IsStored || m.memory.Restored.At.IsZero()) {
		return
	}
	own, err := os.Executable()
	if err == nil {
		cmd := exec.Command(own, os.Args[1:]...) //nolint:gosec,noctx // this very command, which outlives the context
		cmd.Env, cmd.Stderr = append(os.Environ(), firstBackupMark), os.Stderr
		if m.isKept {
			cmd.Env = append(cmd.Env, adoptMark)
		}
		err = cmd.Start()
	}
	if err != nil {
		m.warn("only stewardd can take the first backup", err)
	}
}

// takeFirstBackup ends once the store has one, whoever has taken it, or else with etcd.
func (m *member) takeFirstBackup(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, firstBackupLimit)
	defer cancel()
	e, parent := m.etcd, os.Getppid()
	m.isKept = slices.Contains(e.environ, adoptMark)
	for pause := shortPause; wait.Sleep(ctx, pause) == nil && os.Getppid() == parent; {
		own := e.ask(ctx, e.peerURLs[0])
		if own.State != recovery.Serving {
			continue
		}
		err := m.ensureBackup(ctx, own.Cluster)
		if err == nil {
			m.Note("steward: the store has a backup of the new cluster, which keeps old volumes from starting")
			m.memory = e.readMemory(recovery.Disk{})
			stored := m.memory
			stored.Restored.IsStored = true
			return m.remember(stored)
		}
		m.warn("old volumes that cannot reach this cluster could start until it has a backup", m.explainLogin(err))
		pause = min(2*pause, time.Minute)
	}
	return nil
}

// explainLogin adds the likeliest cause if steward logs in with a password.
func (m *member) explainLogin(failure error) error {
	s, err := m.session()
	if err != nil {
		return failure
	}
	access, err := s.Access()
	if err != nil || access.Username == "" {
		return failure
	}
	return fmt.Errorf("%w. If etcd refuses the password: %s", failure, recovery.PasswordAdvice)
}

// ensureBackup returns nil once the store has a backup of the cluster that other members will believe.
func (m *member) ensureBackup(ctx context.Context, cluster string) error {
	counts := func() bool {
		var s sight
		m.readClusters(ctx, &s)
		all := s.Store.Clusters
		return len(all) > 0 && all[0].ID == cluster && all[0].IsTrusted
	}
	if !m.hasBackedUp { // a further backup would have the same signer
		if !m.isKept && counts() {
			return nil
		}
		if err := m.backUp(ctx); err != nil {
			return err
		}
		m.hasBackedUp = true
	}
	if !counts() {
		return errors.New("the backup that this member has taken is not signed by a trusted key, or cannot be read")
	}
	return nil
}

// backUp tries steward's own certificates, and then etcd's, as a survey does.
func (m *member) backUp(ctx context.Context) error {
	e := m.etcd
	take := func(login ...session.Flag) error {
		s := m.Step(backups.TakeOperation, m.Shared())
		s.Unattended()
		s.Line = s.Line.With(login...).With(session.Switch("adopt", m.isKept))
		s.Set(session.Endpoints, e.value("advertise-client-urls"))
		return m.perform(ctx, s, func(ctx context.Context) error {
			_, err := backups.Take(ctx, s, backups.TakeOptions{Adopt: m.isKept})
			return err
		})
	}
	err, server := take(), e.files("")
	for _, pair := range e.clientPairs() {
		if err == nil || server.TrustedCAFile == "" {
			break
		}
		err = take(session.CACert.To(server.TrustedCAFile), session.Cert.To(pair.cert),
			session.Key.To(pair.key))
	}
	return err
}
