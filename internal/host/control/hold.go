package control

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
)

// holdFile is the drop-in of a held unit. An assertion fails loudly, while a condition would skip the start
// silently.
const (
	holdFile = "zz-steward-hold.conf"
	holdText = `# Written by steward: this unit cannot start until steward releases it.
# To release it by hand, remove this file and run systemctl daemon-reload.
[Unit]
AssertPathExists=` + host.HoldCondition + `
`
)

// ReleaseByHand returns the commands with which a person ends a Hold, and starts the workload.
func ReleaseByHand(w *host.Workload) hint.Text {
	if w.Kind == host.StaticPod {
		return hint.F("{mv %s %s}", w.Parked, w.Manifest)
	}
	return hint.F("{rm %s}; {systemctl daemon-reload}; {systemctl start %s}", dropInPath(w.Unit, holdFile), w.Unit)
}

func holdUnit(m *host.Machine, unitName string) error {
	file := m.Path(dropInPath(unitName, holdFile))
	err := disk.MkdirAll(filepath.Dir(file), 0o755)
	if text, rerr := os.ReadFile(file); err == nil && rerr == nil && string(text) == holdText {
		err = atomicfile.SyncDir(filepath.Dir(file)) // it may have been written right before a crash
	} else if err == nil {
		err = atomicfile.Write(file, []byte(holdText), 0o644)
	}
	if err != nil {
		return fmt.Errorf("hold %s: %w", unitName, err)
	}
	return nil
}

// releaseUnit removes the drop-in. Only steward writes it.
func releaseUnit(m *host.Machine, unitName string) error {
	file := m.Path(dropInPath(unitName, holdFile))
	err := os.Remove(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = atomicfile.SyncDir(filepath.Dir(file))
	}
	if err != nil {
		return fmt.Errorf("release %s: %w", unitName, err)
	}
	return nil
}

// moveManifest moves a manifest durably, unless that was done before.
func moveManifest(m *host.Machine, from, to string) error {
	from, to = m.Path(from), m.Path(to)
	if disk.Exists(from) {
		if err := disk.MkdirAll(filepath.Dir(to), 0o700); err != nil {
			return err
		}
		if err := os.Rename(from, to); err != nil {
			return err
		}
	} else if !disk.Exists(to) {
		return fmt.Errorf("%s not found", from)
	}
	return errors.Join(atomicfile.SyncDir(filepath.Dir(from)), atomicfile.SyncDir(filepath.Dir(to)))
}

func parkedPath(m *host.Machine, manifest string) string {
	return path.Join(m.ParkedDir(), path.Base(manifest))
}

// park moves a manifest out of the kubelet's directory. A manifest parked earlier is renamed.
func park(m *host.Machine, manifest string) error {
	to := parkedPath(m, manifest)
	if disk.Exists(m.Path(manifest)) && disk.Exists(m.Path(to)) {
		if err := retireParked(m, to); err != nil {
			return err
		}
	}
	if err := moveManifest(m, manifest, to); err != nil {
		return fmt.Errorf("hold: %w", err)
	}
	return nil
}

// unpark moves a manifest back. If the kubelet runs one already, that one stays.
func unpark(m *host.Machine, manifest string) error {
	if disk.Exists(m.Path(manifest)) {
		return nil
	}
	if err := moveManifest(m, parkedPath(m, manifest), manifest); err != nil {
		return fmt.Errorf("release: %w", err)
	}
	return nil
}

func (c *Control) unparkPod(w *host.Workload) error {
	if err := unpark(c.Machine, w.Manifest); err != nil {
		return err
	}
	w.Held, w.Parked = false, ""
	return nil
}

// parkPod parks every file that defines a static pod, and reports whether there were several.
func (c *Control) parkPod(w *host.Workload) (several bool, err error) {
	m := c.Machine
	if disk.Exists(m.Path(w.Manifest)) {
		for _, stale := range m.ParkedFiles(w) { // it could be released instead of the manifest
			if err := retireParked(m, stale); err != nil {
				return false, err
			}
		}
	}
	copies := m.CopiesOf(w)
	// The running one is last: otherwise the kubelet would start a copy.
	for _, file := range append(copies, w.Manifest) {
		if err := park(m, file); err != nil {
			return false, err
		}
	}
	w.Held, w.Parked, w.Copies = true, parkedPath(m, w.Manifest), nil
	return len(copies) > 0, nil
}

// retireParked gives a parked manifest the name of an earlier version.
func retireParked(m *host.Machine, file string) error {
	old := m.Path(file)
	if err := os.Rename(old, old+".steward-"+disk.AsideSuffix(time.Now())); err != nil {
		return fmt.Errorf("hold: %w", err)
	}
	return nil
}
