package pki

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

// DefaultCADir is the directory that `steward tls init` creates.
const DefaultCADir = "etcd-ca"

// FindCA returns the CA to use if none was named: DefaultCADir, or else that of CAOnMachine.
func FindCA(m *host.Machine, etcd string, withKey bool) (string, error) {
	st, err := os.Lstat(DefaultCADir)
	if err != nil {
		return CAOnMachine(m, etcd, withKey)
	}
	// The working directory may be /tmp, where anybody can plant a CA.
	uid := int(st.Sys().(*syscall.Stat_t).Uid)
	if uid != 0 && uid != os.Geteuid() && uid != sudoUser() {
		return "", fail.Refused(fmt.Errorf("./%s belongs to another user (uid %d)", DefaultCADir, uid),
			"if you trust it, pass --ca "+DefaultCADir)
	}
	return DefaultCADir, nil
}

// CAOnMachine returns the CA file of this machine's etcd of that name, or else kubeadm's or kubespray's. With
// withKey, a CA counts only if its key is beside it.
func CAOnMachine(m *host.Machine, etcd string, withKey bool) (string, error) {
	var files []string
	if e, err := m.Etcd(etcd); err == nil {
		for _, c := range m.Certificates(e) {
			if c.Use == "client CA" || c.Use == "peer CA" {
				files = append(files, c.Path)
			}
		}
	}
	if len(files) == 0 {
		files = []string{"/etc/kubernetes/pki/etcd/ca.crt", "/etc/ssl/etcd/ssl/ca.pem"}
	}
	for _, file := range slices.Compact(files) {
		l, err := LocateCA(m.Path(file))
		if err != nil || withKey && l.Key == "" {
			continue
		}
		return l.Cert, nil
	}
	return "", fail.New(fail.Usage,
		fmt.Errorf("%w: ./%s does not exist, and this machine has no key of etcd's CA", certs.ErrNoCA, DefaultCADir),
		hint.F("pass the CA with --ca DIR|FILE, or create one with `{steward tls init}`"))
}

// sudoUser returns the user who has called sudo, or else root.
func sudoUser() int {
	uid, _ := strconv.Atoi(os.Getenv("SUDO_UID"))
	return uid
}
