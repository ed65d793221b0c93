package install

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
)

// Action is what happens to a file.
type Action string

// The actions.
const (
	Write     Action = "write"
	Replace   Action = "replace"   // the present file is kept under another name
	Unchanged Action = "unchanged" // it is there already
	LeaveOut  Action = "leave out"
)

// File is one entry of a kit.
type File struct {
	Path   string `json:"path"` // in the kit
	Action Action `json:"action"`
	// To is where it is written, if that is another path.
	To string `json:"to,omitempty"`
	// Kept is the name under which the present file is kept.
	Kept string `json:"kept,omitempty"`
	Why  string `json:"why,omitempty"` // it is left out

	entry kit.Entry
	owner owner
}

// Plan has what Execute will do.
type Plan struct {
	// Dir is the directory to write to; "" is the machine itself.
	Dir   string `json:"dir,omitempty"`
	Files []File `json:"files"`
	// NewUsers are created first, as lines of sysusers.d(5).
	NewUsers []string `json:"new_users,omitempty"`

	machine *host.Machine
	enabled []string // units that started with the kit's machine
}

// Prepare plans to restore a kit onto a machine. It writes nothing. A machine whose etcd has data is refused.
func Prepare(k *kit.Kit, m *host.Machine, now time.Time) (*Plan, error) {
	if err := CheckNoData(m); err != nil {
		return nil, err
	}
	p := &Plan{machine: m, enabled: k.Enabled}
	users := &userTable{tree: m.Tree(), real: m.Root == "/"}
	for _, e := range k.Entries {
		f := File{Path: e.Path, entry: e}
		if f.Why = leftOut(k, m, e); f.Why != "" {
			if f.Action = LeaveOut; !e.Mode.IsDir() {
				p.Files = append(p.Files, f)
			}
			continue
		}
		if isManifest(k, e) && m.RunsEtcd(e.Data, e.Path) {
			f.To = path.Join(path.Dir(k.Manifests), "steward-parked", path.Base(e.Path))
		}
		f.owner = users.find(e)
		if err := p.decide(&f, now); err != nil {
			return nil, err
		}
		p.Files = append(p.Files, f)
	}
	// A kubelet starts pods as soon as it sees them, and creates the files that they miss.
	slices.SortStableFunc(p.Files, func(a, b File) int {
		switch last := isManifest(k, a.entry); {
		case last == isManifest(k, b.entry):
			return 0
		case last:
			return 1
		}
		return -1
	})
	p.NewUsers = users.lines
	return p, nil
}

// PrepareEdits plans to replace files of a machine by entries of its own kit that were edited. Unlike
// Prepare, it accepts a member, and holds no etcd.
func PrepareEdits(edited []kit.Entry, m *host.Machine, now time.Time) (*Plan, error) {
	p, users := &Plan{machine: m}, &userTable{tree: m.Tree(), real: m.Root == "/"}
	for _, e := range edited {
		f := File{Path: e.Path, entry: e, owner: users.find(e)}
		err := p.decide(&f, now)
		if err != nil {
			return nil, err
		}
		p.Files = append(p.Files, f)
	}
	return p, nil
}

func isManifest(k *kit.Kit, e kit.Entry) bool {
	return path.Dir(e.Path) == k.Manifests && !e.Mode.IsDir()
}

// CheckNoData refuses a machine that is a member: a kit could replace newer certificates and settings.
func CheckNoData(m *host.Machine) error {
	if k0s := m.Controller(); k0s != nil { // older manifests would make k0s delete objects
		return checkEmptyDir(m, "k0s", k0s.DataDir())
	}
	for i := range m.Etcds {
		if err := CheckEmpty(m, &m.Etcds[i]); err != nil {
			return err
		}
	}
	return nil
}

// CheckEmpty is CheckNoData for one etcd.
func CheckEmpty(m *host.Machine, e *host.Workload) error {
	dir, err := e.DataDir()
	if err != nil {
		return err
	}
	return checkEmptyDir(m, e.Label(), dir)
}

func checkEmptyDir(m *host.Machine, etcd, dir string) error {
	if d, err := disk.Inspect(m.Path(dir)); err != nil || !d.Exists || d.Empty {
		return err
	}
	return fail.Refused(fmt.Errorf("this machine is a member: %s has data in %s", etcd, dir),
		"to get single files, restore to another directory: --to DIR; if the data are worthless, "+
			"stop etcd and rename its directory")
}

// PrepareDir plans to write a whole kit below a directory, which must be empty or missing.
func PrepareDir(k *kit.Kit, dir string) (*Plan, error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if real, err := disk.Resolve(abs); err != nil {
		return nil, err
	} else if d, err := disk.Inspect(real); err != nil {
		return nil, err
	} else if d.Exists && !d.Empty {
		return nil, fail.Refused(fmt.Errorf("%s is not empty", dir), "choose a new directory with --to DIR")
	}
	p := &Plan{Dir: abs, machine: host.Detect("/")}
	users := &userTable{tree: "/", real: true}
	for _, e := range k.Entries {
		f := File{Path: e.Path, Action: Write, entry: e, owner: users.find(e)}
		if e.Mode&fs.ModeSymlink != 0 && !targetAllowed(e) {
			f.Action, f.Why = LeaveOut, "a link to "+e.Target
		}
		p.Files = append(p.Files, f)
	}
	return p, nil
}

// leftOut returns why an entry is not written to the machine; "" if it is.
func leftOut(k *kit.Kit, m *host.Machine, e kit.Entry) string {
	switch {
	case slices.Contains(kit.Bundles, e.Path):
		return "this system has authorities of its own"
	case strings.HasSuffix(e.Path, "/server/cred/encryption-config.json"):
		return "not needed: k3s and RKE2 write it from the snapshot"
	case e.Mode.IsDir() && !kit.AllowedDir(e.Path), !e.Mode.IsDir() && !kit.Allowed(e.Path):
		return "outside the places that a kit can change"
	case e.Mode&fs.ModeSymlink != 0 && !targetAllowed(e):
		return "a link to " + e.Target + ", outside the places that a kit can change"
	case path.Dir(e.Path) == m.Manifests && m.Manifests != k.Manifests:
		return "the kubelet of this machine would start it"
	case isManifest(k, e) && m.RunsEtcd(e.Data, e.Path):
		original := originalOf(k, e)
		if original != e.Path {
			return "a copy of " + original + ", which defines the same pod"
		}
	}
	return ""
}

// originalOf returns the manifest with the shortest name among those that define an entry's pod. People add
// to the name of a copy, and kubeadm finds only the original.
func originalOf(k *kit.Kit, e kit.Entry) string {
	pod, original := host.PodInManifest(e.Data), e.Path
	for _, other := range k.Entries {
		shorter := len(other.Path) < len(original) && isManifest(k, other)
		if pod != "" && shorter && host.PodInManifest(other.Data) == pod {
			original = other.Path
		}
	}
	return original
}

// targetAllowed reports whether a link leads to a place that a kit can change.
func targetAllowed(e kit.Entry) bool {
	target := e.Target
	if !path.IsAbs(target) {
		target = path.Join(path.Dir(e.Path), target)
	}
	target = path.Clean(target)
	return kit.Allowed(target) || kit.AllowedDir(target)
}

// decide compares an entry with what is there.
func (p *Plan) decide(f *File, now time.Time) error {
	name := f.destination()
	st, target, err := p.machine.Tree().Entry(name)
	if errors.Is(err, fs.ErrNotExist) {
		f.Action = Write
		return nil
	}
	if err != nil {
		return fmt.Errorf("inspect %s: %w", name, err)
	}
	e := f.entry
	switch {
	case e.Mode.IsDir() || st.IsDir():
		if real, err := p.machine.Tree().Stat(name); e.Mode.IsDir() && err == nil && real.IsDir() {
			f.Action = Unchanged // its mode as well: it is this machine's
			return nil
		}
		return fail.Refused(fmt.Errorf("%s is a directory either here or in the kit, not in both", name),
			"move it aside, or restore to another directory: --to DIR")
	case e.Mode&fs.ModeSymlink != 0 && target == e.Target:
		f.Action = Unchanged
		return nil
	case e.Mode.IsRegular() && st.Mode().IsRegular() && st.Mode().Perm() == e.Mode.Perm() &&
		f.owner.owns(st) && st.Size() == int64(len(e.Data)):
		if text, err := p.machine.Tree().Read(name); err == nil && bytes.Equal(text, e.Data) {
			f.Action = Unchanged
			return nil
		}
	}
	f.Action, f.Kept = Replace, name+".steward-"+disk.AsideSuffix(now)
	if path.Dir(name) == p.machine.Manifests { // in which the kubelet runs every file
		f.Kept = path.Join(path.Dir(p.machine.Manifests), "steward-kept", path.Base(f.Kept))
	}
	if _, _, err := p.machine.Tree().Entry(f.Kept); err == nil { // of an earlier run in the same second
		return p.decide(f, now.Add(time.Second))
	}
	return nil
}

func (f *File) destination() string {
	if f.To != "" {
		return f.To
	}
	return f.Path
}

// Count returns the number of files with an action, without directories.
func (p *Plan) Count(a Action) (n int) {
	for _, f := range p.Files {
		if f.Action == a && !f.entry.Mode.IsDir() {
			n++
		}
	}
	return n
}
