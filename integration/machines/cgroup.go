package machines

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Each machine's systemd must have control groups that it does not share: it moves what it finds there. There
// is one hierarchy (cgroup2), or there are two that matter to systemd (its own named one, and cgroup2 beside
// it), and then those of the controllers, which the machines use as they find them unless they run
// containers.

// cgroupRoots are the hierarchies in which a machine gets a group.
func cgroupRoots() ([]string, error) {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return nil, err
	}
	var roots []string
	for line := range strings.Lines(string(mounts)) {
		f := strings.Fields(line)
		if len(f) < 4 {
			continue
		}
		named := f[2] == "cgroup" && strings.Contains(","+f[3]+",", ",name=systemd,")
		if f[2] == "cgroup2" || named {
			roots = append(roots, f[1])
		}
	}
	if len(roots) == 0 {
		return nil,
			errors.New(
				"neither cgroup2 nor systemd's hierarchy is mounted, without which systemd does not boot")
	}
	return roots, nil
}

// makeCgroups makes a machine's groups, and returns the files that a process enters them by.
func makeCgroups(name string) ([]string, error) {
	roots, err := cgroupRoots()
	if err != nil {
		return nil, err
	}
	var files []string
	for _, root := range roots {
		dir := filepath.Join(root, name)
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
		files = append(files, filepath.Join(dir, "cgroup.procs"))
	}
	return files, nil
}

// removeCgroups removes a machine's groups, innermost first. The kernel lets go of a group a moment after its
// last process.
func removeCgroups(name string) error {
	roots, err := cgroupRoots()
	if err != nil {
		return err
	}
	return removeGroups(roots, name)
}

func removeGroups(roots []string, name string) (err error) {
	for _, root := range roots {
		for range 200 {
			if err = removeTree(filepath.Join(root, name)); err == nil {
				break
			}
			time.Sleep(20 * time.Millisecond)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func removeTree(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := removeTree(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return os.Remove(dir)
}

// parentsFile, in a machine's directory, lists the groups below which makeControllerGroups made its own.
const parentsFile = "cgroups"

// makeControllerGroups is makeCgroups for the controllers of cgroup v1, to which a kubelet writes. The groups
// are below those of this process, whose limits therefore still apply.
func makeControllerGroups(dir, name string) (files []string, err error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	var parents []string
	for line := range strings.Lines(string(own)) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) == 3 && f[1] != "" && !strings.HasPrefix(f[1], "name=") {
			parents = append(parents, filepath.Join("/sys/fs/cgroup", f[1], f[2]))
		}
	}
	list := []byte(strings.Join(parents, "\n"))
	if err := os.WriteFile(filepath.Join(dir, parentsFile), list, 0o600); err != nil {
		return nil, err
	}
	for _, parent := range parents {
		group := filepath.Join(parent, name)
		if err := os.MkdirAll(group, 0o755); err != nil {
			return nil, err
		}
		for _, file := range []string{"cpuset.cpus", "cpuset.mems"} { // an empty cpuset takes no process
			if text, err := os.ReadFile(filepath.Join(parent, file)); err == nil {
				if err := os.WriteFile(filepath.Join(group, file), text, 0o600); err != nil {
					return nil, err
				}
			}
		}
		files = append(files, filepath.Join(group, "cgroup.procs"))
	}
	return files, nil
}

// removeControllerGroups removes the groups of makeControllerGroups, also those of a killed process.
func removeControllerGroups(dir, name string) error {
	parents, err := os.ReadFile(filepath.Join(dir, parentsFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return removeGroups(strings.Fields(string(parents)), name)
}
