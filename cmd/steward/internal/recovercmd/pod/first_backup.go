package pod

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"time"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/wait"
)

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
	words := []string{"backup", "create", "--endpoints=" + e.value("advertise-client-urls")}
	if m.isKept {
		words = append(words, "--adopt")
	}
	err := m.steward(ctx, io.Discard, words)
	server := e.files("")
	for _, pair := range e.clientPairs() {
		if err == nil || server.TrustedCAFile == "" {
			break
		}
		own := []string{"--cacert=" + server.TrustedCAFile, "--cert=" + pair.cert, "--key=" + pair.key}
		err = m.steward(ctx, io.Discard, slices.Concat(words, own))
	}
	return err
}
