package setupcmd

import (
	"context"
	"fmt"
	"strings"

	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
)

// testReading fails unless the keys can read the newest backup.
func (u *setupRun) testReading(ctx context.Context) error {
	m, err := command.NewestManifest(ctx, u.repo)
	if err != nil {
		return err
	}
	body, err := u.repo.Data(ctx, m, 0, 1)
	if err != nil {
		return fail.Hint(fmt.Errorf("test the right to read backups: %w", err), janitorKeys)
	}
	return body.Close()
}

// keepHardened objects to new keys with more rights than the masters had so far. After a restore, those that
// read backups are at hand, and often still in the environment.
func (u *setupRun) keepHardened(ctx context.Context) error {
	keys := u.answers.Keys
	if keys == (setup.Keys{}) || keys == u.machine.StoredKeys() || !pruning.WasDenied(ctx, u.repo) {
		return nil
	}
	var rights []string
	if u.testReading(ctx) == nil {
		rights = append(rights, "read")
	}
	if !u.result.DryRun && pruning.Allowed(ctx, u.repo) == nil { // that test can leave a delete marker
		rights = append(rights, "delete")
	}
	if rights == nil {
		return nil
	}
	const advice = "pass keys with only the role backup (docs/start/hardening.md): --s3-keys-file FILE"
	u.Warn("the cluster is hardened, but these S3 keys can %s backups", strings.Join(rights, " and "))
	u.Note("  %s", advice)
	if !u.Interactive() || u.Flags.Yes || u.result.DryRun {
		return nil
	}
	return fail.Hint(command.AskYes(ctx, u.Call, "Store them on this master anyway?"), advice)
}
