package restorecmd

import (
	"cmp"
	"errors"
	"os"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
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
	return fail.New(fail.Usage, missing, fail.AdviceOf(err))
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
	args := s.RepeatAll()
	for _, need := range missing {
		args = append(args, need.Flag)
		if value := cmp.Or(need.Example, examples[need.Flag]); value != "" {
			args = append(args, value)
		}
	}
	return command.HintWithExample(err, []hint.Text{fail.AdviceOf(err)}, command.DataDirHint(s, args))
}
