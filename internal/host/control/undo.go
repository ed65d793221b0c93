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

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
)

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
