package machines

import (
	"os"
	"path/filepath"
)

// unused are files below /usr/lib/systemd that no test starts, yet that cost much of their time. systemd runs
// every generator at each reload, and steward reads every unit and its script to find etcd.
var unused = []string{
	"system-generators/*", "system/apt-daily*", "system/dpkg-db-backup*", "system/e2scrub*", "system/initrd*",
	"system/*getty*.service", "system/systemd-pcrphase*", "system/systemd-network*.service",
	"system/systemd-*hibernate*", "system/systemd-fsck*", "system/systemd-ask-password*",
}

// trim removes the unused files. The soak runs on Debian's complete set.
func (m *Machine) trim() error {
	for _, pattern := range unused {
		files, _ := filepath.Glob(filepath.Join(m.Root, "usr/lib/systemd", pattern))
		for _, file := range files {
			if err := os.RemoveAll(file); err != nil {
				return err
			}
		}
	}
	return nil
}
