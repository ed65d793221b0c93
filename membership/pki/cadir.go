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
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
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

// LocateCA finds the files of the CA in a directory, or the key that belongs to a certificate file. If there is
// no certificate, the error wraps [fs.ErrNotExist].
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
