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
	"strings"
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

// UndoEdits restores the files that were edited under a tag, the last first. It can be repeated. The present
// content is kept, with ".undone-" and the tag in the file's name, since it may have later changes.
//
// The edits may come from the store: they are a claim, not an instruction. Unless each of them is one that
// this machine's etcd or control plane can have under this tag, nothing is changed.
func UndoEdits(m *host.Machine, tag string, edits []Edit) error {
	ed := editor{m, tag}
	own := ed.ownFiles()
	for _, e := range edits {
		if err := ed.checkEdit(e, own); err != nil {
			return fail.Refused(fmt.Errorf("refusing to undo a change of %q: %w", e.Path, err),
				"no file was changed; the plan's record of this step is wrong or forged: compare the files "+
					"that end with .steward-"+tag+" by hand")
		}
	}
	for _, e := range slices.Backward(edits) {
		if err := ed.undoEdit(e); err != nil {
			return fmt.Errorf("undo the change of %s: %w", e.Path, err)
		}
	}
	return nil
}

// ownFiles returns all files of the etcds and the control plane of this machine, and those that CreateEtcd
// writes.
func (ed editor) ownFiles() []string {
	files := []string{path.Join(ed.Manifests, "etcd.yaml"), newEnvFile, newUnitFile}
	for _, now := range []*host.Machine{ed.Machine, host.Detect(ed.Root)} {
		for _, w := range slices.Concat(now.Etcds, now.Parts) {
			files = append(files, EditableFiles(&w)...)
		}
	}
	for i := range files {
		files[i] = ed.homePath(files[i])
	}
	return files
}

func (ed editor) checkEdit(e Edit, own []string) error {
	switch kept := ed.keptPath(e.Path); {
	case ed.tag == "" || strings.ContainsAny(ed.tag, "/\x00"):
		return fmt.Errorf("invalid tag %q", ed.tag)
	case e.Tag != ed.tag:
		return fmt.Errorf("the change belongs to %q, not to this plan (%q)", e.Tag, ed.tag)
	case !slices.Contains(own, e.Path):
		return errors.New("the file belongs to no etcd and no control plane of this machine")
	case e.New && e.Kept != "", !e.New && e.Kept != kept:
		return fmt.Errorf("the record has the previous content in %q, not in %s", e.Kept, kept)
	case e.New && !disk.Exists(ed.Path(kept)+newMark) && disk.Exists(ed.Path(ed.currentPath(e.Path))) &&
		!disk.Exists(ed.undonePath(e)):
		return errors.New("the record calls the file new, but no change of this plan created it")
	}
	return nil
}

// undonePath returns where undoEdit keeps the present content.
func (ed editor) undonePath(e Edit) string {
	return ed.Path(strings.TrimSuffix(ed.keptPath(e.Path), ".steward-"+e.Tag) + ".undone-" + e.Tag)
}

func (ed editor) undoEdit(e Edit) error {
	real, err := disk.Resolve(ed.Path(ed.currentPath(e.Path)))
	if err != nil {
		return err
	}
	undone := ed.undonePath(e)
	if e.New {
		return undoNew(real, undone, ed.Path(ed.keptPath(e.Path))+newMark)
	}
	text, err := rootdir.ReadFile(ed.Path(e.Kept), conf.MaxFile)
	if err != nil {
		return err
	}
	now, err := rootdir.ReadFile(real, conf.MaxFile)
	switch {
	case err == nil && bytes.Equal(now, text):
		return atomicfile.SyncDir(filepath.Dir(real)) // it may have been renamed right before a crash
	case err == nil:
		if err := writeLike(undone, real, now, 0o600); err != nil {
			return err
		}
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return writeLike(real, ed.Path(e.Kept), text, 0o600)
}

// undoNew renames a new file, unless an earlier call has done so and removed the mark.
func undoNew(real, undone, mark string) error {
	if disk.Exists(mark) {
		if err := os.Rename(real, undone); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := os.Remove(mark); err != nil {
			return err
		}
	}
	if err := atomicfile.SyncDir(filepath.Dir(undone)); err != nil {
		return err
	}
	if err := atomicfile.SyncDir(filepath.Dir(real)); !conf.IsMissing(err) {
		return err
	}
	return nil
}

// RemoveLeftovers removes the temporary files of a process that was killed while it held a unit, or while it
// made or undid changes under a tag. No other process may change the machine meanwhile.
func RemoveLeftovers(m *host.Machine, tag string) (err error) {
	ed := editor{m, tag}
	var written []string
	for _, file := range ed.ownFiles() {
		kept := m.Path(ed.keptPath(file))
		written = append(written, m.Path(ed.currentPath(file)), kept, kept+newMark,
			ed.undonePath(Edit{Path: file, Tag: tag}))
	}
	for _, w := range slices.Concat(m.Etcds, m.Parts) {
		if w.Kind == host.Unit {
			written = append(written, m.Path(dropInPath(w.Unit, holdFile)))
		}
	}
	slices.Sort(written)
	for _, path := range slices.Compact(written) {
		if real, refused := disk.Resolve(path); refused == nil { // otherwise nothing was written there
			err = errors.Join(err, atomicfile.RemoveLeftovers(real))
		}
	}
	return err
}
