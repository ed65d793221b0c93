package trust

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/rootdir"
)

const (
	maxKeyFile = 16 << 10
	pemBlock   = "PRIVATE KEY"
)

// LoadSigner reads a key, and refuses one that others can read. The directory may belong to another user, who
// can neither block this program nor redirect it to another file.
func LoadSigner(path string) (*Signer, error) {
	f, err := rootdir.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read signing key: %w", err)
	}
	defer func() { _ = f.Close() }()
	st, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("read signing key: %w", err)
	}
	if input.SecretMode(path, st)&0o077 != 0 && !isMountedSecret(st) {
		return nil, fail.Refused(fmt.Errorf("signing key %s has mode %04o: others can read it", path,
			st.Mode().Perm()), hint.F("{chmod 0600 %s}", path))
	}
	text, err := rootdir.ReadAll(f, maxKeyFile)
	if err != nil {
		return nil, fmt.Errorf("read signing key: %w", err)
	}
	return parseKeyFile(path, text)
}

// isMountedSecret reports whether root has let this program's own group read the file. The kubelet has no
// other way to give a Secret to a pod that is not root.
func isMountedSecret(st fs.FileInfo) bool {
	owner, ok := st.Sys().(*syscall.Stat_t)
	return ok && st.Mode().Perm() == 0o440 && owner.Uid == 0 && os.Geteuid() != 0 &&
		int(owner.Gid) == os.Getegid()
}

func parseKeyFile(path string, text []byte) (*Signer, error) {
	wrong := fail.New(fail.Usage, fmt.Errorf("%s holds no Ed25519 private key in PEM", path),
		hint.F("{openssl genpkey -algorithm ed25519} makes one"))
	block, _ := pem.Decode(text)
	if block == nil || block.Type != pemBlock {
		return nil, wrong
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	private, ok := key.(ed25519.PrivateKey)
	if err != nil || !ok {
		return nil, wrong
	}
	return NewSigner(private), nil
}

// LoadOrCreateSigner reads the key, or creates one for the owner of the directory.
func LoadOrCreateSigner(path string) (*Signer, error) {
	const advice = "set another path: trust.key_file in the configuration, or --signing-key-file FILE"
	s, err := LoadSigner(path)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fail.Hint(err, advice)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	if err := createKeyFile(path); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, fail.Hint(fmt.Errorf("create signing key %s: %w", path, err), advice)
	}
	return LoadSigner(path)
}

func createKeyFile(path string) error {
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return err
	}
	dir := filepath.Dir(path)
	if err := rootdir.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".signing-key-*") // mode 0600
	if err != nil {
		return err
	}
	defer func() {
		_ = f.Close()
		_ = os.Remove(f.Name())
	}()
	// The daemon's user must be able to read the key that root's command line made.
	if err := rootdir.InheritOwner(f); err != nil {
		return err
	}
	if err := pem.Encode(f, &pem.Block{Type: pemBlock, Bytes: der}); err != nil {
		return err
	}
	return atomicfile.Commit(f, path, false)
}
