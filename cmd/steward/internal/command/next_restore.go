package command

import (
	"slices"

	"etcd-steward/backup/repo/manifest"
)

func HasIdentity(s *Session) bool {
	return len(s.IdentityFiles()) > 0 || s.Config.Encryption.IdentityFile != ""
}

// DataDirLine returns a command of `restore data-dir`, with --yes if it could not ask.
func DataDirLine(s *Session, args []string) string {
	if !s.Interactive() && !slices.Contains(args, "--yes") && !slices.Contains(args, "--dry-run") {
		args = append(args, "--yes")
	}
	return ShellLine([]string{"steward", "restore", "data-dir"}, args)
}

// NewDataDirLine returns the command that restores from this run's store into a new directory.
func NewDataDirLine(s *Session, more []string) string {
	return DataDirLine(s, slices.Concat(s.CommonArgs(), RepeatArgs(s, "signing-key-file"), more,
		[]string{"--data-dir", UnusedName(ExampleDataDir)}))
}

// NoteHowToRestore follows a backup of one member without a configuration, whose flags nothing remembers.
func NoteHowToRestore(s *Session, m *manifest.Manifest) {
	if s.JSON() || s.Config.Path() != "" || len(m.Source.Members) != 1 {
		return
	}
	var args []string
	switch {
	case !m.Object.Encrypted(), HasIdentity(s):
	case slices.Contains(m.Object.Recipients, OwnRecipient(ExampleIdentity)):
		args = []string{"--identity", ExampleIdentity}
	default:
		args = []string{"--identity", "FILE"}
	}
	NoteCommands(s.Call, "to restore into a new directory", NewDataDirLine(s, args))
}
