// Package plaintext owns the temporary files that hold etcd's data unencrypted. Such a file has no name, or
// its removal is registered here, so that every exit which a program can catch removes it.
package plaintext

import (
	"errors"
	"os"
	"sync"
)

// UnnamedPattern matches the names that the files of [Unnamed] have for a moment. Anybody may remove them.
const UnnamedPattern = ".steward-unnamed-*"

// Unnamed creates a private file that vanishes with the process. It is empty while it has a name. O_TMPFILE
// would not work on NFS or macOS.
func Unnamed(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, UnnamedPattern)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

var (
	// exiting is locked for good by removeAll. So no work gets past its Release, to report or to publish
	// what it has made of files that were taken from it.
	exiting sync.RWMutex
	// owned is the set of each *Owned that is not released.
	owned sync.Map
)

// Owned is something that needs a name.
type Owned struct{ remove func() error }

// Own registers a removal, before any data is written. remove must accept that there is nothing left.
func Own(remove func() error) *Owned {
	exiting.RLock()
	defer exiting.RUnlock()
	o := &Owned{remove}
	owned.Store(o, nil)
	return o
}

// OwnPath is Own for a file or a tree whose parent no other user can change.
func OwnPath(path string) *Owned { return Own(func() error { return os.RemoveAll(path) }) }

// Release removes it, and ends the registration. It can be repeated.
func (o *Owned) Release() error {
	exiting.RLock()
	defer exiting.RUnlock()
	defer owned.Delete(o)
	return o.remove()
}

// Publish runs the renames that take a result out of an owned directory. An exit waits for them, since it
// would otherwise go on to empty the result. rename must not call this package.
func Publish(rename func() error) error {
	exiting.RLock()
	defer exiting.RUnlock()
	return rename()
}

// removeTries allows for work that still creates files while their directory is emptied.
const removeTries = 20

// removeAll must be followed by the end of the process.
func removeAll() {
	exiting.Lock()
	for o := range owned.Range {
		for range removeTries {
			if o.(*Owned).remove() == nil {
				break
			}
		}
	}
}
