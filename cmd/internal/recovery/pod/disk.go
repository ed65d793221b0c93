package pod

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/input"
	"etcd-steward/restore/datadir"
)

// The data directory can be a mount point, so only what is in it is renamed.
func (e *etcd) member() string { return filepath.Join(e.dir, "member") }

// own is the directory for what steward keeps on the volume.
func (e *etcd) own() string { return filepath.Join(e.dir, "steward") }

// stage is where a restore is built. It is renamed to chosen once it is to replace the data.
func (e *etcd) stage() string  { return filepath.Join(e.own(), "stage") }
func (e *etcd) chosen() string { return filepath.Join(e.own(), "chosen") }

// stagedWAL is where the log of a restore is built, if that is apart.
func (e *etcd) stagedWAL() string { return filepath.Clean(e.walDir) + ".stage" }

func (e *etcd) wal() string { return cmp.Or(e.walDir, datadir.WALPath(e.dir)) }

// readDisk returns an error if the directory cannot be checked, which says nothing about its data.
func (m *member) readDisk(ctx context.Context) error {
	e := m.etcd
	d := examiner.Directory(ctx, examiner.Request{Dir: e.dir, WALDir: e.walDir}).Disk
	m.disk, m.memory = d, e.readMemory(d)
	switch d.State { //nolint:exhaustive // the others are verdicts
	case recovery.InUse:
		return fail.Refused(fmt.Errorf("an etcd runs on %s", e.dir), "stop it first")
	case recovery.NotChecked:
		return cmp.Or(context.Cause(ctx), errors.New(d.Unchecked))
	}
	return nil
}

// unusedSuffix marks what was set aside although it had no data.
const unusedSuffix = "-unused"

// setAside renames the data. The log goes first, since etcd cannot start on a database alone.
func (e *etcd) setAside(why disk.Reason) error {
	suffix := time.Now().UTC().Format("20060102T150405.000Z")
	if why == disk.Unused {
		suffix += unusedSuffix
	}
	for _, dir := range []string{e.walDir, e.member()} {
		if dir == "" {
			continue
		}
		_, _, err := disk.SetAside(dir, suffix, why)
		if err != nil {
			return err
		}
	}
	return nil
}

func (e *etcd) hasSetAside() bool {
	entries, _ := os.ReadDir(e.dir) // readDisk has reported that
	return slices.ContainsFunc(entries, func(entry os.DirEntry) bool {
		return strings.HasPrefix(entry.Name(), "member.bak-") && !strings.HasSuffix(entry.Name(), unusedSuffix)
	})
}

// clearStage removes a restore that was not used. All of it can be made again.
func (e *etcd) clearStage() error {
	err := errors.Join(os.RemoveAll(e.stage()), os.MkdirAll(e.own(), 0o700))
	if e.walDir != "" {
		err = errors.Join(err, os.RemoveAll(e.stagedWAL()))
	}
	return err
}

// install replaces the data by the restore that is staged. After the first rename, any start finishes that.
func (e *etcd) install() error {
	err := renameDurably(e.stage(), e.chosen())
	if err != nil {
		return err
	}
	return e.finishInstall()
}

func (e *etcd) finishInstall() error {
	restored := filepath.Join(e.chosen(), "member")
	if !disk.Exists(restored) {
		return os.RemoveAll(e.chosen())
	}
	err := e.dropRequest()
	isLogInPlace := e.walDir != "" && !disk.Exists(e.stagedWAL())
	if err == nil && !isLogInPlace {
		err = e.setAside(disk.Accepted) // by a request, or by the flag that allows a restore
	}
	if err == nil && e.walDir != "" && !isLogInPlace {
		err = renameDurably(e.stagedWAL(), e.walDir)
	}
	if err == nil {
		err = renameDurably(restored, e.member())
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(e.chosen())
}

// renameDurably also replaces an empty directory, which os.Rename does not.
func renameDurably(from, to string) error {
	_ = os.Remove(to) // it is missing or empty, or the rename fails
	err := os.Rename(from, to)
	if err != nil {
		return err
	}
	parent, err := os.Open(filepath.Dir(to))
	if err != nil {
		return err
	}
	return errors.Join(parent.Sync(), parent.Close())
}

// A memory is what a member knows beyond etcd's data, and must still know after a restart.
type memory struct {
	recovery.Memory
	// Joins are the peer URLs of the cluster that it has left in order to join again. Its entry is gone then,
	// so the store's list would no longer lead it there.
	Joins    []string    `json:"joins,omitempty"`
	Restored restoration `json:"restored,omitzero"`
}

// A restoration is the one that has made this volume's data.
type restoration struct {
	At time.Time `json:"at"`
	// Point is set if a person has asked for one.
	Point string `json:"point,omitempty"`
	// IsStored reports that the new cluster has had a backup.
	IsStored bool `json:"stored,omitempty"`
}

func (e *etcd) memoryFile() string { return filepath.Join(e.own(), "memory.json") }

// readMemory takes a file that cannot be read for the note of a successor, since it may be one.
func (e *etcd) readMemory(d recovery.Disk) (m memory) {
	text, err := input.ReadFile(e.memoryFile(), maxAnswer)
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.Memory = recovery.Memory{Cluster: d.Cluster, Seen: "(" + e.memoryFile() + " cannot be read)"}
	}
	return m
}

// remember writes only what is news, so a sound start writes nothing.
func (m *member) remember(next memory) error {
	for _, x := range []*memory{&next, &m.memory} {
		if x.Seen == "" && x.Stored == "" && len(x.Overruled) == 0 {
			x.Memory = recovery.Memory{}
		}
	}
	if reflect.DeepEqual(next, m.memory) {
		return nil
	}
	m.memory = next
	return writeDocument(m.etcd.memoryFile(), next)
}

func writeDocument[T memory | request | pointRequest](file string, document T) error {
	text, err := json.Marshal(document)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(file), 0o700)
	}
	if err != nil {
		return err
	}
	return atomicfile.Write(file, text, 0o600)
}

// servedFile returns the file that notes a start of etcd in this pod; "" if there is no place for the file.
// The state directory outlives a container, and ends with the pod. The volume outlives both.
func (e *etcd) servedFile() string {
	dir := config.StateDirectory()
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, "served-"+filepath.Base(e.name))
}

// hasServed is false during a join, in which the member removes its own entry.
func (m *member) hasServed() bool {
	return len(m.memory.Joins) == 0 && disk.Exists(m.etcd.servedFile())
}

func (m *member) noteServed() {
	if file := m.etcd.servedFile(); file != "" && !disk.Exists(file) {
		if err := atomicfile.Write(file, nil, 0o600); err != nil {
			m.warn("if this member is removed, it will join again", err)
		}
	}
}
