package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/kits"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/restore"
)

// checkRestoreStore reports a missing store together with what else is known to be missing.
func checkRestoreStore(s *session, o restore.Options) error {
	if o.File != "" || s.cfg.Store != "" {
		return nil
	}
	_, err := s.cfg.StoreConfig()
	missing := fail.Missing{{Problem: err.Error(), Flag: "--store", Example: "URL"}}
	if st, err := os.Stat(exampleStore); err == nil && st.IsDir() {
		missing[0].Example = exampleStore
	}
	if o.DataDir == "" && o.Etcd == nil {
		missing = append(missing, fail.Need{Problem: "--data-dir is required", Flag: "--data-dir"})
	}
	if !hasIdentity(s) {
		missing = append(missing,
			fail.Need{Problem: "--identity is required if the backup is encrypted", Flag: "--identity"})
	}
	return fail.New(fail.Usage, missing, fail.HintOf(err))
}

func hasIdentity(s *session) bool {
	return len(s.identityFiles()) > 0 || s.cfg.Encryption.IdentityFile != ""
}

// hintMissingFlags adds the complete command to the hint of a `restore data-dir` that lacks flags.
func hintMissingFlags(s *session, err error) error {
	missing, ok := errors.AsType[fail.Missing](err)
	if !ok {
		return err
	}
	examples := map[string]string{"--data-dir": unusedName(exampleDataDir), "--identity": "FILE"}
	if ownRecipient(exampleIdentity) != "" {
		examples["--identity"] = exampleIdentity
	}
	args := passedArgs(s.call, s.Command.Flags)
	for _, need := range missing {
		args = append(args, need.Flag)
		if value := cmp.Or(need.Example, examples[need.Flag]); value != "" {
			args = append(args, value)
		}
	}
	return hintWithExample(err, []string{fail.HintOf(err)}, dataDirLine(s, args))
}

// dataDirLine returns a command of `restore data-dir`, with --yes if it could not ask.
func dataDirLine(s *session, args []string) string {
	if !s.interactive() && !slices.Contains(args, "--yes") && !slices.Contains(args, "--dry-run") {
		args = append(args, "--yes")
	}
	return shellLine([]string{"steward", "restore", "data-dir"}, args)
}

// newDataDirLine returns the command that restores from this run's store into a new directory.
func newDataDirLine(s *session, more []string) string {
	return dataDirLine(s, slices.Concat(s.commonArgs(), repeatArgs(s, "signing-key-file"), more,
		[]string{"--data-dir", unusedName(exampleDataDir)}))
}

// noteHowToRestore follows a backup of one member without a configuration, whose flags nothing remembers.
func noteHowToRestore(s *session, m *manifest.Manifest) {
	if s.json() || s.cfg.Path() != "" || len(m.Source.Members) != 1 {
		return
	}
	var args []string
	switch {
	case !m.Object.Encrypted(), hasIdentity(s):
	case slices.Contains(m.Object.Recipients, ownRecipient(exampleIdentity)):
		args = []string{"--identity", exampleIdentity}
	default:
		args = []string{"--identity", "FILE"}
	}
	noteCommands(s.call, "to restore into a new directory", newDataDirLine(s, args))
}

const useDataDir = "if you start etcd yourself, use `steward restore data-dir` instead"

// hintDataDir advises `restore data-dir` on a machine whose etcd a plan cannot stop and start. The advice to
// restore a node kit remains only if the repository may have one.
func hintDataDir(ctx context.Context, s *session, r *repo.Repo, m *host.Machine, err error) error {
	if hasMember(m) || m.Owner != nil || fail.ExitCode(err) != fail.Usage {
		return err
	}
	args := passedArgs(s.call, append(pointFlags(), dryRunFlag(), boolFlag("single", "")))
	if !hasIdentity(s) && ownRecipient(exampleIdentity) != "" {
		args = append(args, "--identity", exampleIdentity)
	}
	advice := "if you start etcd yourself, restore its data directory"
	if !hasIdentity(s) && !slices.Contains(args, "--identity") {
		advice += " (an encrypted backup also needs --identity FILE)"
	}
	if hosts, failed := kits.Of(r.Documents()).Hosts(ctx); failed != nil || len(hosts) > 0 {
		s.note(useDataDir)
		return err
	}
	return hintWithExample(err, []string{advice}, newDataDirLine(s, args))
}
