package backupcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
)

// backupNeeds collects what `backup create` lacks, and the commands that supply it.
type backupNeeds struct {
	problems []error
	before   []hint.Text // commands to run first
	flags    []hint.Text // to add; no words of the command, since one can be a substitution
}

// checkNeeds names everything that is missing at once, without using the network or changing anything.
// The exit code is that of the first problem.
func (o *createOptions) checkNeeds(s *command.Session) error {
	var n backupNeeds
	n.checkRecipients(s)
	n.checkStore(s)
	n.checkDirectories(s)
	if len(n.flags) == 0 {
		return nil // the store reports a missing directory itself
	}
	var hints []hint.Text
	for _, err := range n.problems {
		hints = append(hints, fail.AdviceOf(err))
	}
	if at := assumedEndpoints(s); at != "" && o.file.Name == "" && o.dir == "" {
		hints = append(hints, hint.F("set --endpoints unless etcd is at %s", at))
	}
	err := fail.New(fail.ExitCode(n.problems[0]), errors.Join(n.problems...), "")
	again := hint.F("%s %s", s.Again(), hint.Join(" ", n.flags...))
	return command.HintWithExample(err, hints, append(n.before, again)...)
}

func (n *backupNeeds) checkRecipients(s *command.Session) {
	if e := s.Config.Encryption; e.None || len(e.Recipients) > 0 || e.RecipientsFile != "" {
		return
	}
	key := hint.Plain(command.OwnRecipient(cmp.Or(append(s.IdentityFiles(), command.ExampleIdentity)...)))
	if key.IsZero() {
		file := command.UnusedName(command.ExampleIdentity)
		n.before = append(n.before, hint.F("{steward identity new %s}", file))
		key = hint.F(`"$({grep -o %s %s})"`, "age1.*", file)
	}
	_, err := s.Config.Recipients()
	n.problems, n.flags = append(n.problems, err), append(n.flags, hint.F("--recipient %s", key))
}

func (n *backupNeeds) checkStore(s *command.Session) {
	if s.Config.Store == "" {
		_, err := s.Config.StoreConfig()
		n.problems, n.flags = append(n.problems, err), append(n.flags, hint.Plain("--store "+command.ExampleStore))
		n.before = append(n.before, command.MkdirHint(command.ExampleStore))
	} else if dir := missingStoreDir(s.Config.Store); dir != "" {
		n.problems = append(n.problems, fail.Hint(fmt.Errorf("directory %s does not exist", dir),
			"mount the store's disk, or create the directory"))
		n.before = append(n.before, command.MkdirHint(dir))
	}
}

// checkDirectories finds what a user without a writable home lacks.
func (n *backupNeeds) checkDirectories(s *command.Session) {
	err := rootdir.CheckCreatable(s.Config.Trust.KeyFile)
	if err != nil && !s.Given(&s.Flags.SigningKeyFile) {
		n.problems = append(n.problems, fail.Hint(fmt.Errorf("no directory for the signing key: %w", err),
			"set --signing-key-file (trust.key_file) to a file that later commands can use again"))
		n.flags = append(n.flags, hint.Plain("--signing-key-file signing-key"))
	}
	cl, err := s.Cluster()
	if err != nil || s.Given(&s.Flags.SpoolDir) || rootdir.CheckWritable(cl.Snapshot.Spool) == nil {
		return
	}
	dir, err := command.UserSpoolDir()
	if err == nil {
		err = fail.Hint(rootdir.CheckWritable(dir), "set --spool-dir to a directory for temporary files")
	}
	if err != nil {
		n.problems, n.flags = append(n.problems, err), append(n.flags, hint.Plain("--spool-dir spool"))
	}
}

// missingStoreDir returns the directory of a store if it does not exist, and otherwise "".
func missingStoreDir(url string) string {
	dir := store.Directory(url)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return dir
}

// assumedEndpoints returns etcd's endpoints if they are only a default, and otherwise "".
func assumedEndpoints(s *command.Session) string {
	all := s.Config.Effective()
	i := slices.IndexFunc(all, func(f config.Setting) bool {
		return f.Field == "clusters[0].endpoints" && f.From == "default"
	})
	if i < 0 {
		return ""
	}
	return all[i].Value
}
