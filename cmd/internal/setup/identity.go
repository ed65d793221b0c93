package setup

import (
	"os"
	"slices"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
)

// DefaultIdentity is where an identity is created if a person names no recipient.
const DefaultIdentity = "/root/steward-identity.txt"

// identitiesNote lists the other files that setup was given for one.
const identitiesNote = "setup-identities.json"

// NoteIdentity lets IdentitiesLeft find a file. dir is root's state directory.
func NoteIdentity(dir, file string) error {
	files, _ := atomicfile.ReadState[[]string](dir, identitiesNote)
	if slices.Contains(files, file) {
		return nil
	}
	return atomicfile.WriteState(dir, identitiesNote, append(files, file))
}

// An IdentityFile is one that setup has written, and that nobody has moved.
type IdentityFile struct {
	Path       string
	Written    time.Time
	Identities []age.Identity
}

// IdentitiesLeft returns those that this user can read.
func IdentitiesLeft(dir string) (all []IdentityFile) {
	files, _ := atomicfile.ReadState[[]string](dir, identitiesNote)
	if !slices.Contains(files, DefaultIdentity) { // earlier releases have left no note
		files = append(files, DefaultIdentity)
	}
	for _, file := range files {
		text, _ := rootdir.ReadNamed(file, rootdir.MaxPEM)
		ids, _ := envelope.ParseIdentities(string(text))
		if info, err := os.Stat(file); err == nil && len(ids) > 0 {
			all = append(all, IdentityFile{file, info.ModTime(), ids})
		}
	}
	return all
}
