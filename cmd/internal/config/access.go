package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/input"
)

// Permission bits that a file must not have.
const (
	othersRead fs.FileMode = 0o004
	othersAll  fs.FileMode = 0o007
	// Write access to the config controls where backups go and who can decrypt them.
	othersWrite fs.FileMode = 0o022
	notOwner    fs.FileMode = 0o077
)

// checkConfigAccess refuses a config that others can read, or that anybody but its owner can write. Its group
// can read it: the daemon's user does.
func checkConfigAccess(f *os.File) error {
	st, err := f.Stat()
	if err != nil {
		return fmt.Errorf("read config: %w", err)
	}
	if null, err := os.Stat(os.DevNull); err == nil && os.SameFile(st, null) {
		return nil // an empty configuration
	}
	if !st.Mode().IsRegular() {
		return fail.New(fail.Usage, fmt.Errorf("config %s is not a regular file", f.Name()), "")
	}
	fix := hint.F("{chmod 0640 %s}", f.Name())
	if f.Name() == DefaultPath { // an editor's new file has root's group, and the daemon could not read it
		if _, err := user.LookupGroup("steward"); err == nil {
			fix = hint.F("{chgrp steward %s} && %s", DefaultPath, fix)
		}
	}
	return checkAccess(f.Name(), st, othersRead|othersWrite, fix)
}

// checkAccess refuses a file that has one of the permission bits in bad, or an owner other than root and the
// current user.
func checkAccess(path string, st fs.FileInfo, bad fs.FileMode, fix hint.Text) error {
	mode := st.Mode().Perm()
	if found := input.SecretMode(path, st) & bad; found != 0 {
		access := "read"
		if found&0o044 == 0 {
			access = "write"
		}
		return fail.Refused(fmt.Errorf("%s has mode %04o: others can %s it", path, mode, access), fix)
	}
	sys, ok := st.Sys().(*syscall.Stat_t)
	if !ok {
		panic("unreachable: a file without an owner")
	}
	if uid := int(sys.Uid); uid != 0 && uid != os.Geteuid() {
		return fail.Refused(fmt.Errorf("%s belongs to user %d, not to root or the current user", path, uid),
			hint.F("{chown root %s}", path))
	}
	return nil
}

// secretFile is a file that a field names and that other users must not read.
type secretFile struct {
	field, path string
	bad         fs.FileMode // notOwner if 0
	anyOwner    bool
}

// secretFiles returns all secret files that the config names.
func (c *Config) secretFiles() []secretFile {
	all := []secretFile{
		{field: "encryption.identity_file", path: c.Encryption.IdentityFile},
		{field: "listen_tls.key", path: c.ListenTLS.Key, bad: othersAll, anyOwner: true},
		{field: "listen_tls.token_file", path: c.ListenTLS.TokenFile},
	}
	all = slices.Concat(c.S3.secretFiles("s3"), c.Azure.secretFiles("azure"), all)
	for _, cp := range c.Copies {
		all = slices.Concat(all, cp.S3.secretFiles(cp.at+".s3"), cp.Azure.secretFiles(cp.at+".azure"))
	}
	for _, cl := range c.Clusters {
		all = append(all, secretFile{field: cl.at + ".password_file", path: cl.PasswordFile},
			clientKey(cl.TLS, cl.at))
	}
	return slices.DeleteFunc(all, func(s secretFile) bool { return s.path == "" })
}

// clientKey returns the client's key. Installers of etcd use a separate user and group for it.
func clientKey(t host.ClientTLS, cluster string) secretFile {
	return secretFile{field: cluster + ".tls.key", path: t.Key, bad: othersAll, anyOwner: true}
}

func (c *Config) checkSecrets() error {
	for _, s := range c.secretFiles() {
		if strings.HasPrefix(s.field, "copies[") || c.ignoresS3(s.field) {
			continue // storeConfig checks the file, and no backup depends on it
		}
		if err := c.checkSecret(s); err != nil {
			return err
		}
	}
	return nil
}

func (c *Config) checkSecret(s secretFile) error {
	st, err := os.Stat(s.path)
	if err != nil {
		return fail.New(fail.Usage, fmt.Errorf("%s: %s: %w", c.origin(s.field), s.field, err), "")
	}
	if s.bad == 0 {
		s.bad = notOwner
	}
	if dir, _ := c.lookup("CREDENTIALS_DIRECTORY"); dir != "" &&
		strings.HasPrefix(filepath.Clean(s.path), filepath.Clean(dir)+"/") {
		// Only the service can enter this directory. An ACL for its user shows in the group's bits.
		s.bad &^= 0o070
		s.anyOwner = true
	}
	if input.SecretMode(s.path, st)&s.bad == 0 && s.anyOwner {
		return nil
	}
	return checkAccess(s.path, st, s.bad, hint.F("{chmod 0600 %s}", s.path))
}

// readSecret reads a secret of one line. Errors never contain it.
func (c *Config) readSecret(field, path string) (secret, error) {
	if path == "" {
		return "", nil
	}
	if err := c.checkSecret(secretFile{field: field, path: path}); err != nil {
		return "", err
	}
	line, err := input.ReadLine(path)
	switch {
	case errors.Is(err, input.ErrTooLarge):
		return "", c.fileError(field, err)
	case errors.Is(err, input.ErrNotOneLine):
		return "", c.fileError(field, fmt.Errorf("%s %w", path, err))
	case err != nil:
		return "", fmt.Errorf("%s: read %s: %w", c.origin(field), field, err)
	}
	return secret(line), nil
}
