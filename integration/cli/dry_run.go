package cli

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// The dry runs that need a master: while its etcd runs, and after it has stopped.
var (
	DryRunsOnMaster = []string{
		"recover",
		"setup", "setup --undo", "restore plan", "restore run --single", "restore kit --to /root/kit",
		"tls issue", "tls install /root/requests", "tls rotate leaf", "tls rotate ca --ca /root/next",
	}
	DryRunsWithoutEtcd = []string{
		"recover",
		"restore survivor --force test", "restore survivor --in-place", "tls recover",
	}
)

// FileFacts returns the name, mode and hash of everything below a directory.
func FileFacts(dir string) (facts []string, err error) {
	err = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		var data []byte
		if info.Mode().IsRegular() {
			data, err = os.ReadFile(path)
		}
		facts = append(facts, fmt.Sprintf("%s %v %.8x", path, info.Mode(), sha256.Sum256(data)))
		return err
	})
	return facts, err
}
