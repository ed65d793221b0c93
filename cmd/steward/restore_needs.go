package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/kits"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/restore"
)

// checkRestoreStore reports a missing store together with what else is known to be missing.
func checkRestoreStore(s *command.Session, o restore.Options) error {
	if o.File != "" || s.Config.Store != "" {
		return nil
	}
	_, err := s.Config.StoreConfig()
	missing := fail.Missing{{Problem: err.Error(), Flag: "--store", Example: "URL"}}
	if st, err := os.Stat(command.ExampleStore); err == nil && st.IsDir() {
		missing[0].Example = command.ExampleStore
	}
	if o.DataDir == "" && o.Etcd == nil {
		missing = append(missing, fail.Need{Problem: "--data-dir is required", Flag: "--data-dir"})
	}
	if !command.HasIdentity(s) {
		missing = append(missing,
			fail.Need{Problem: "--identity is required if the backup is encrypted", Flag: "--identity"})
	}
	return fail.New(fail.Usage, missing, fail.HintOf(err))
}

// hintMissingFlags adds the complete command to the hint of a `restore data-dir` that lacks flags.
func hintMissingFlags(s *command.Session, err error) error {
	missing, ok := errors.AsType[fail.Missing](err)
	if !ok {
		return err
	}
	examples := map[string]string{"--data-dir": command.UnusedName(command.ExampleDataDir), "--identity": "FILE"}
	if command.OwnRecipient(command.ExampleIdentity) != "" {
		examples["--identity"] = command.ExampleIdentity
	}
	args := command.PassedArgs(s.Call, s.Command.Flags)
	for _, need := range missing {
		args = append(args, need.Flag)
		if value := cmp.Or(need.Example, examples[need.Flag]); value != "" {
			args = append(args, value)
		}
	}
	return command.HintWithExample(err, []string{fail.HintOf(err)}, command.DataDirLine(s, args))
}

const useDataDir = "if you start etcd yourself, use `steward restore data-dir` instead"

// hintDataDir advises `restore data-dir` on a machine whose etcd a plan cannot stop and start. The advice to
// restore a node kit remains only if the repository may have one.
func hintDataDir(ctx context.Context, s *command.Session, r *repo.Repo, m *host.Machine, err error) error {
	if command.HasMember(m) || m.Owner != nil || fail.ExitCode(err) != fail.Usage {
		return err
	}
	args := command.PassedArgs(s.Call, append(command.PointFlags(), command.DryRunFlag(), command.BoolFlag("single", "")))
	if !command.HasIdentity(s) && command.OwnRecipient(command.ExampleIdentity) != "" {
		args = append(args, "--identity", command.ExampleIdentity)
	}
	advice := "if you start etcd yourself, restore its data directory"
	if !command.HasIdentity(s) && !slices.Contains(args, "--identity") {
		advice += " (an encrypted backup also needs --identity FILE)"
	}
	if hosts, failed := kits.Of(r.Documents()).Hosts(ctx); failed != nil || len(hosts) > 0 {
		s.Note(useDataDir)
		return err
	}
	return command.HintWithExample(err, []string{advice}, command.NewDataDirLine(s, args))
}
