package kit

import (
	"io/fs"
	"slices"
	"strings"
)

// Kit has the files of one machine.
type Kit struct {
	Host string
	// Manifests is the kubelet's directory of static pods.
	Manifests string
	// Peers are the peer URLs of the machine's etcds, Enabled the units that start with the machine.
	Peers   []string
	Enabled []string
	// Entries are sorted by path, so that a directory is before its content.
	Entries []Entry
	// Missing is what the machine uses and the kit does not contain.
	Missing []Missing
	// Uses are sorted.
	Uses []Use
}

// Use is a setting of a program that names a file.
type Use struct {
	Workload string `json:"workload"` // unit or pod
	Program  string `json:"program"`
	Flag     string `json:"flag"`
	Path     string `json:"path"` // on the machine, without links
}

// Entry is a file, a directory or a symbolic link.
type Entry struct {
	Path         string // absolute
	Mode         fs.FileMode
	Owner, Group string // names, or numbers without a name
	Data         []byte
	Target       string // of a symbolic link, as written in it
}

// Missing is a file that is not in the kit.
type Missing struct {
	Path string `json:"path"`
	Why  string `json:"why"`
	// CAKey reports that it is the private key of a certificate authority.
	CAKey bool `json:"ca_key,omitempty"`
}

// Find returns the entry of a path, or nil.
func (k *Kit) Find(name string) *Entry {
	i, ok := slices.BinarySearchFunc(k.Entries, name,
		func(e Entry, name string) int { return strings.Compare(e.Path, name) })
	if !ok {
		return nil
	}
	return &k.Entries[i]
}

// Files returns the number of regular files, without those of the daemon's URLs.
func (k *Kit) Files() (n int) {
	for _, e := range k.Entries {
		if e.Mode.IsRegular() && !strings.HasPrefix(e.Path, urlsDir) {
			n++
		}
	}
	return n
}
