package command

import (
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/hint"
)

// HasIdentity reports whether an identity was passed or is configured.
func HasIdentity(s *Session) bool {
	return len(s.IdentityFiles()) > 0 || s.Config.Encryption.IdentityFile != ""
}

// DataDirHint returns a command of `restore data-dir`, with --yes if it could not ask.
func DataDirHint(s *Session, args []string) hint.Text {
	if !s.Interactive() && !slices.Contains(args, "--yes") && !slices.Contains(args, "--dry-run") {
		args = append(args, "--yes")
	}
	return hint.F("{steward restore data-dir %s}", args)
}

// NewDataDirHint returns the command that restores from this run's store into a new directory. People keep
// it for another day, so it repeats the environment too.
func NewDataDirHint(s *Session, more []string) hint.Text {
	return DataDirHint(s, slices.Concat(s.CommonArgs(), s.Repeat(&s.Flags.SigningKeyFile), more,
		[]string{"--data-dir", UnusedName(ExampleDataDir)}))
}

// NoteHowToRestore follows a backup of one member without a configuration, whose flags nothing remembers.
func NoteHowToRestore(s *Session, m *object.Manifest) {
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
	NoteCommands(s.Call, "to restore into a new directory", NewDataDirHint(s, args))
}
