package diagnosis

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/coreos/go-systemd/v22/unit"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
)

const fstab = "/etc/fstab"

// MissingMount returns nil unless the data of an etcd belongs on a file system that is not there. The
// directory then looks empty, and says nothing about the data.
func MissingMount(m *host.Machine, e *host.Workload) *recovery.Cause {
	for _, dir := range directoriesOf(e) {
		cause := UnmountedAbove(m, dir)
		if cause != nil {
			return cause
		}
	}
	return nil
}

// UnmountedAbove returns nil unless a directory belongs on a file system that is not there.
func UnmountedAbove(m *host.Machine, dir string) *recovery.Cause {
	paths := []string{path.Clean(dir)}
	target, err := disk.FollowLinks(m.Path(dir))
	if err == nil && m.Root == "/" {
		paths = append(paths, target)
	}
	for _, at := range paths {
		for ; at != "/" && at != "."; at = path.Dir(at) {
			file := declaresMount(m, at)
			d, err := disk.Inspect(m.Path(at))
			if file != "" && err == nil && !d.Mount {
				return &recovery.Cause{
					Kind: recovery.OfMount, Text: "nothing is mounted at " + at, File: file,
					Remedy: []string{hint.F("stop etcd if it runs, then: {systemctl start %s}", mountUnit(at)).String()},
				}
			}
		}
	}
	return nil
}

func mountUnit(dir string) string { return unit.UnitNamePathEscape(dir) + ".mount" }

// declaresMount returns the file that has a file system mounted on a directory at boot; "" if none does.
func declaresMount(m *host.Machine, dir string) string {
	text, _ := m.Tree().Read(fstab) // a machine need not have one
	for line := range strings.Lines(string(text)) {
		fields := append(strings.Fields(line), "", "", "", "")
		isManual := slices.Contains(strings.Split(fields[3], ","), "noauto")
		point := path.Clean(strings.ReplaceAll(fields[1], `\040`, " "))
		if !strings.HasPrefix(fields[0], "#") && point == dir && !isManual {
			return fstab
		}
	}
	file := "/etc/systemd/system/" + mountUnit(dir)
	info, err := os.Stat(m.Path(file))
	if err == nil && info.Mode().IsRegular() { // a masked one leads to /dev/null
		return file
	}
	return ""
}
