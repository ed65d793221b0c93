package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/rootdir"
)

// readPool reads the bundle of CAs that a field names.
func (c *Config) readPool(field, path string) (*x509.CertPool, error) {
	text, err := c.readPEM(field, path, "CERTIFICATE")
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, c.fileError(field, fmt.Errorf("%s contains no valid certificate", path))
	}
	return pool, nil
}

// readPair reads the fields cert and key of a block. An error names the one that is at fault.
func (c *Config) readPair(block, certFile, keyFile string) (*tls.Certificate, error) {
	cert, err := c.readPEM(block+".cert", certFile, "CERTIFICATE")
	if err != nil {
		return nil, err
	}
	key, err := c.readPEM(block+".key", keyFile, "PRIVATE KEY")
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, c.fileError(block+".cert", err)
	}
	return &pair, nil
}

// indentation is left by a copy from a YAML file.
var indentation = regexp.MustCompile(`(?m)^[ \t]+`)

// readPEM reads a file that must have a block of a kind, or says what the file has instead.
func (c *Config) readPEM(field, path, kind string) ([]byte, error) {
	raw, err := rootdir.ReadNamed(path, rootdir.MaxPEM)
	if err != nil {
		return nil, c.fileError(field, err)
	}
	text, instead := indentation.ReplaceAll(input.Text(raw), nil), ""
	for block := range certs.Blocks(text) {
		switch {
		case !strings.HasSuffix(block.Type, kind), strings.HasPrefix(block.Type, "OPENSSH"):
			instead = fmt.Sprintf(", but a block of type %.40q", block.Type)
		case strings.HasPrefix(block.Type, "ENCRYPTED"), block.Headers["DEK-Info"] != "":
			err := c.fileError(field, fmt.Errorf("%s is encrypted with a passphrase", path))
			return nil, fail.Hint(err, hint.F("use a decrypted copy: {openssl pkey -in %s -out %[1]s.plain}", path))
		default:
			return text, nil
		}
	}
	switch {
	case instead != "":
	case bytes.Contains(text, []byte("-----BEGIN")):
		instead = ": its block is truncated, or its lines were changed"
	case bytes.HasPrefix(text, []byte("LS0tLS1CRUdJT")):
		instead = ": it is in base64, as in a kubeconfig; decode it with base64 -d"
	case bytes.HasPrefix(raw, []byte{0x30}) && !utf8.Valid(raw): // an ASN.1 sequence
		instead = ": it is DER or PKCS #12; convert it with openssl"
	}
	return nil, c.fileError(field, fmt.Errorf("%s contains no PEM %s%s", path, strings.ToLower(kind), instead))
}
