package pki

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"filippo.io/age"
	"filippo.io/age/armor"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/input"
	"etcd-steward/internal/rootdir"
)

// caCertNames are in order of preference: beside an etcd CA, ca.crt is the CA of Kubernetes.
var caCertNames = []string{
	"etcd/ca.crt", "etcd-ca.crt", "etcd-ca.pem", "ca.crt", "ca.pem", "pki/etcd/ca.crt", "pki/ca.crt",
}

// A CALocation has the files of a CA.
type CALocation struct {
	Cert string
	Key  string // "" if none was found
}

// LocateCA finds the files of the CA in a directory, or the key that belongs to a certificate file. If there
// is no certificate, the error wraps [fs.ErrNotExist].
func LocateCA(path string) (CALocation, error) {
	noCA := func(err error) error {
		return fail.New(fail.Usage, fail.Mark(err, certs.ErrNoCA),
			hint.F("pass an existing CA with --ca DIR|FILE, or create one with `{steward tls init}`"))
	}
	st, err := os.Stat(path)
	if err != nil {
		return CALocation{}, noCA(fmt.Errorf("read the CA: %w", err))
	}
	l := CALocation{Cert: path}
	if st.IsDir() {
		if l.Cert = firstExisting(path, caCertNames...); l.Cert == "" {
			_, err := rootdir.Names(path)
			return l, noCA(fmt.Errorf("find ca.crt or ca.pem in %s: %w", path, cmp.Or(err, fs.ErrNotExist)))
		}
	}
	stem := strings.TrimSuffix(filepath.Base(l.Cert), filepath.Ext(l.Cert))
	for _, name := range []string{stem + ".key", stem + "-key.pem", "private/" + stem + ".key"} {
		l.Key = cmp.Or(l.Key, firstExisting(filepath.Dir(l.Cert), name, name+".age"))
	}
	if text, _ := readFile(l.Cert); bytes.Contains(text, []byte("PRIVATE KEY--")) {
		l.Key = l.Cert
	}
	return l, nil
}

// readFile refuses the links of other users: etcd's user could make root sign with any key of this machine.
func readFile(path string) ([]byte, error) {
	text, err := rootdir.ReadResolved(path, rootdir.MaxPEM, sudoUser())
	if link, ok := errors.AsType[*rootdir.LinkError](err); ok {
		err = fail.Refused(err, hint.F("if the link is intended: {chown -h root %s}", link.Path))
	}
	return text, err
}

func firstExisting(dir string, names ...string) string {
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return filepath.Join(dir, name)
		}
	}
	return ""
}

// KeyOptions say how the key of a CA is read.
type KeyOptions struct {
	// Key replaces the key file that was found. With Stdin, it can be "-".
	Key   string
	Stdin io.Reader
	// Identities is called if the key is encrypted with age. It can be nil.
	Identities func() ([]age.Identity, error)
	// NoKey returns the CA without its key, which is then read only to choose among several CAs.
	NoKey bool
}

// LoadCA reads the CA in a directory or file.
func LoadCA(path string, o KeyOptions) (*Authority, error) {
	l, err := LocateCA(path)
	if err != nil {
		return nil, err
	}
	text, err := readFile(l.Cert)
	if err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	certs, err := ParseCertificates(text)
	if err != nil {
		return nil, fail.New(fail.Usage, fmt.Errorf("%s: %w", l.Cert, err),
			hint.F("convert DER with: {openssl x509 -inform der -in %s -out converted.crt}", l.Cert))
	}
	o.Key = cmp.Or(o.Key, l.Key)
	if o.Key == "" && !o.NoKey {
		return nil, fail.New(fail.Usage, fmt.Errorf("no private key found for CA %s", l.Cert),
			hint.F("pass it with --ca-key FILE; for a CA that signs elsewhere, see `{steward tls csr --help}`"))
	}
	a, err := Adopt(certs, nil)
	if !o.NoKey || err != nil && o.Key != "" {
		var key crypto.Signer
		if key, err = o.readKey(); err != nil {
			return nil, fmt.Errorf("CA key %s: %w", o.Key, err)
		}
		a, err = Adopt(certs, key)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", l.Cert, err)
	}
	if o.NoKey {
		a.Key = nil
	}
	return a, nil
}

// ReadKeyPEM returns the content of o.Key, decrypted if it is an age file.
func ReadKeyPEM(o KeyOptions) (text []byte, err error) {
	if o.Key == "-" && o.Stdin != nil {
		text, err = input.ReadArgument(context.Background(), o.Key, o.Stdin, rootdir.MaxPEM)
	} else {
		text, err = readFile(o.Key)
	}
	switch {
	case bytes.HasPrefix(bytes.TrimSpace(text), []byte(armor.Header)):
		text, err = o.decryptKey(armor.NewReader(bytes.NewReader(text)))
	case bytes.HasPrefix(text, []byte("age-encryption.org/")):
		text, err = o.decryptKey(bytes.NewReader(text))
	}
	return text, err
}

func (o KeyOptions) readKey() (key crypto.Signer, err error) {
	text, err := ReadKeyPEM(o)
	if err != nil {
		return nil, err
	}
	if key, err = ParseKey(text); errors.Is(err, ErrPassphrase) {
		return nil, fail.New(fail.Usage, err,
			hint.F("pipe the output of `{openssl pkey -in %s}` to this command, with --ca-key -", o.Key))
	}
	return key, fail.New(fail.Usage, err, "pass the CA's key in PEM with --ca-key FILE")
}

func (o KeyOptions) decryptKey(sealed io.Reader) (text []byte, err error) {
	const advice = "pass the age identity of one of its recipients with --identity FILE"
	var ids []age.Identity
	if o.Identities != nil {
		if ids, err = o.Identities(); err != nil {
			return nil, err
		}
	}
	if len(ids) == 0 {
		return nil, fail.New(fail.Usage, errors.New("encrypted with age, and no identity is available"), advice)
	}
	r, err := age.Decrypt(sealed, ids...)
	if other := new(age.NoIdentityMatchError); errors.As(err, &other) {
		return nil, fail.New(fail.Usage, errors.New("encrypted to other age recipients"), advice)
	}
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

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

// A File is a certificate or a key to write.
type File struct {
	Path   string
	Data   []byte
	Secret bool
}

// EncodeCA returns the files of a CA in dir: ca.key.age, or ca.key without recipients, and then ca.crt. In
// that order, a crash never leaves a certificate whose key is lost.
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
