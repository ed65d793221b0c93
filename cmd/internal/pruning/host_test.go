package pruning

import (
	"errors"
	"testing"

	"etcd-steward/backup/verify"
	"etcd-steward/internal/fail"
)

func TestNamedHost(t *testing.T) {
	m := newMachine(t, lastTwo+", prune: {without_identity: true, host: M1}")
	m.backUpDaily(first, 1, 4)
	o := verify.Options{Repo: m.repo, Host: "m2", Scratch: t.TempDir()}
	_, err := Scheduled(t.Context(), &m.cfg.Clusters[0], false, o)
	if !errors.Is(err, ErrOtherHost) || fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("on another host: %v, want a refusal", err)
	}
	o.Host = "m1"
	if res, err := Scheduled(t.Context(), &m.cfg.Clusters[0], false, o); err != nil || res.Removed != 2 {
		t.Errorf("on the named host: %+v, %v, want 2 backups removed", res, err)
	}
}
