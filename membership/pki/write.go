package pki

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"filippo.io/age"
	"filippo.io/age/armor"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// A File is a certificate or a key to write.
type File struct {
	Path   string
	Data   []byte
	Secret bool
}

// EncodeCA returns the files of a CA in dir: ca.key.age, or ca.key without recipients, and then ca.crt. In that
// order, a crash never leaves a certificate whose key is lost.
func EncodeCA(dir string, a *Authority, recipients []age.Recipient) ([]File, error) {
	text, err := EncodeKey(a.Key)
	if err != nil {
		return nil, err
	}
	key := File{Path: filepath.Join(dir, "ca.key"), Data: text, Secret: true}
	if len(recipients) > 0 {
		var sealed bytes.Buffer
		armored := armor.NewWriter(&sealed)
		w, err := age.Encrypt(armored, recipients...)
		if err == nil {
			_, err = w.Write(text)
			err = errors.Join(err, w.Close(), armored.Close())
		}
		if err != nil {
			return nil, fmt.Errorf("encrypt the CA's key: %w", err)
		}
		key.Path, key.Data = key.Path+".age", sealed.Bytes()
	}
	cert := File{Path: filepath.Join(dir, "ca.crt"), Data: EncodeCertificates(a.Certificates()...)}
	return []File{key, cert}, nil
}

// WriteFiles creates files in order, and their directories. If one exists with other content, it writes none.
func WriteFiles(files ...File) error {
	var missing []File
	planned := map[string][]byte{}
	for _, f := range files {
		have, exists := planned[f.Path]
		if !exists {
			var err error
			have, err = rootdir.ReadFile(f.Path, rootdir.MaxPEM)
			if exists = !errors.Is(err, fs.ErrNotExist); exists && err != nil {
				return err
			}
		}
		if !exists {
			missing, planned[f.Path] = append(missing, f), f.Data
		} else if !bytes.Equal(have, f.Data) {
			return fail.Refused(fmt.Errorf("%s already exists; nothing was written", f.Path),
				"move it away, or use another directory")
		}
	}
	for _, f := range missing {
		mode := fs.FileMode(0o644)
		if f.Secret {
			mode = 0o600
		}
		if err := createDirs(filepath.Dir(f.Path)); err != nil {
			return err
		}
		if err := atomicfile.Create(f.Path, f.Data, mode); err != nil {
			return err
		}
	}
	return nil
}

// createDirs is a durable os.MkdirAll. Others can enter the directories: a key has its own mode.
func createDirs(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := createDirs(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // certificates are public
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(dir))
}
