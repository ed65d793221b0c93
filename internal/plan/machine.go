package plan

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"etcd-steward/internal/fail"
)

var machineIDForm = regexp.MustCompile(`^[0-9a-f]{32}$`)

// ThisMachine returns systemd's machine ID and the host name.
func ThisMachine() (Machine, error) {
	host, err := os.Hostname()
	if err != nil {
		return Machine{}, fmt.Errorf("determine the host name: %w", err)
	}
	return machineBelow("/", host)
}

func machineBelow(root, host string) (Machine, error) {
	for _, path := range []string{"/etc/machine-id", "/var/lib/dbus/machine-id"} {
		text, err := os.ReadFile(filepath.Join(root, path))
		if id := strings.TrimSpace(string(text)); err == nil && machineIDForm.MatchString(id) {
			return Machine{ID: id, Host: host}, nil
		}
	}
	// A container has no systemd to give it an ID, and its host name is what tells it from the others.
	_, err := os.Stat(filepath.Join(root, "run/systemd/system"))
	if errors.Is(err, os.ErrNotExist) {
		sum := sha256.Sum256([]byte(host))
		return Machine{ID: hex.EncodeToString(sum[:16]), Host: host}, nil
	}
	return Machine{}, fail.New(fail.Failed, errors.New("no machine ID in /etc/machine-id"),
		"systemd-machine-id-setup")
}
