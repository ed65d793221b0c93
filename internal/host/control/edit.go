package control

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
)

// Edit is a changed file. A journal can store it, and UndoEdits takes it back.
type Edit struct {
	Path string `json:"path"`
	// Kept is the previous file; "" if there was none.
	Kept string `json:"kept,omitempty"`
	// New reports that Path did not exist.
	New bool   `json:"new,omitempty"`
	Tag string `json:"tag"`
}

// An editor changes files under a tag. It keeps each as it was before the first change with that tag.
type editor struct {
	*host.Machine
	tag string
}

// newMark ends the name of an empty file that marks another one as new.
const newMark = ".new"

// keptPath returns where the previous version of a file is kept. Those of static pods are outside of the
// kubelet's directory, which runs every file.
func (ed editor) keptPath(file string) string {
	dir := path.Dir(file)
	if dir == ed.Manifests || dir == ed.ParkedDir() {
		dir = path.Join(path.Dir(ed.Manifests), "steward-kept")
	}
	return path.Join(dir, path.Base(file)+".steward-"+ed.tag)
}

// homePath returns the path of a manifest while it is not held, and any other path unchanged.
func (ed editor) homePath(file string) string {
	if path.Dir(file) == ed.ParkedDir() {
		return path.Join(ed.Manifests, path.Base(file))
	}
	return file
}

// currentPath returns where the file with that home is now.
func (ed editor) currentPath(file string) string {
	if parked := path.Join(ed.ParkedDir(), path.Base(file)); path.Dir(file) == ed.Manifests &&
		!ed.Tree().Exists(file) && ed.Tree().Exists(parked) {
		return parked
	}
	return file
}

// editsOf returns the edits of files under the tag.
func (ed editor) editsOf(files []string) []Edit {
	var edits []Edit
	for _, file := range files {
		kept := ed.keptPath(file)
		e := Edit{Path: ed.homePath(file), Kept: kept, Tag: ed.tag}
		if !ed.Tree().Exists(kept) {
			if !ed.Tree().Exists(kept + newMark) {
				continue
			}
			e.Kept, e.New = "", true
		}
		if !slices.Contains(edits, e) {
			edits = append(edits, e)
		}
	}
	return edits
}

// rewriteFile changes the text of a file; one that does not exist is empty.
func (ed editor) rewriteFile(file string, change func([]byte) ([]byte, error)) error {
	text, err := readFile(ed.Machine, file)
	if err != nil {
		return err
	}
	if text, err = change(text); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return ed.replaceFile(file, text, 0o644)
}

// readFile returns the text of a file; one that does not exist is empty.
func readFile(m *host.Machine, file string) ([]byte, error) {
	text, err := m.Tree().Read(file)
	if err != nil && !conf.IsMissing(err) {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return text, nil
}

// replaceFile replaces the content of a file, durably, and keeps the previous one. mode is for a new file.
func (ed editor) replaceFile(file string, text []byte, mode fs.FileMode) error {
	real, err := disk.Resolve(ed.Path(file))
	if err != nil {
		return err
	}
	if st, err := os.Stat(real); err == nil && !st.Mode().IsRegular() {
		// A mask is a link to /dev/null, which must never become a file.
		return fail.Refused(fmt.Errorf("change %s: %s is not a regular file", file, real),
			hint.F("{ls -l %s} shows what it is; unmask the unit, or remove the link", file))
	}
	old, err := rootdir.ReadFile(real, conf.MaxFile)
	isNew := errors.Is(err, fs.ErrNotExist)
	if err != nil && !isNew {
		return fmt.Errorf("change %s: %w", file, err)
	}
	if !isNew && bytes.Equal(old, text) {
		return nil
	}
	if len(ed.editsOf([]string{file})) == 0 {
		if err := ed.keepFile(file, real, old, isNew); err != nil {
			return fmt.Errorf("keep %s: %w", file, err)
		}
	}
	if isNew {
		err = disk.MkdirAll(filepath.Dir(real), 0o755)
	}
	if err == nil {
		err = writeLike(real, real, text, mode)
	}
	if err != nil {
		return fmt.Errorf("change %s: %w", file, err)
	}
	return nil
}

// keepFile copies a file to its keptPath, or marks it as new.
func (ed editor) keepFile(file, real string, old []byte, isNew bool) error {
	kept := ed.Path(ed.keptPath(file))
	if err := disk.MkdirAll(filepath.Dir(kept), 0o755); err != nil {
		return err
	}
	if isNew {
		return atomicfile.Write(kept+newMark, nil, 0o600)
	}
	return writeLike(kept, real, old, 0o600)
}

// writeLike writes a file durably with the owner, mode and security label of another one. mode counts if that
// does not exist.
func writeLike(path, model string, text []byte, mode fs.FileMode) error {
	return atomicfile.WriteWith(path, text, func(f *os.File) error {
		st, err := os.Stat(model)
		if err != nil {
			return f.Chmod(mode)
		}
		if sys, ok := st.Sys().(*syscall.Stat_t); ok {
			if err := f.Chown(int(sys.Uid), int(sys.Gid)); err != nil {
				return err
			}
		}
		label := make([]byte, 256)
		if n, err := unix.Getxattr(model, "security.selinux", label); err == nil && n > 0 {
			_ = unix.Fsetxattr(int(f.Fd()), "security.selinux", label[:n], 0) // fails without SELinux
		}
		return f.Chmod(st.Mode().Perm())
	})
}
