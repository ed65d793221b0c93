package check

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"strings"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/hint"
)

const byteOrderMark = "\xef\xbb\xbf"

// Load returns the certificates that load from a PEM text. The error describes the first block that is not a
// certificate: etcd does not start with such a CA file, while most other programs skip the block.
func Load(text []byte) (loaded []*x509.Certificate, stray error) {
	for block := range certs.Blocks(text) {
		c, err := x509.ParseCertificate(block.Bytes) // like etcd, whatever the block's type
		if err == nil {
			loaded = append(loaded, c)
		} else if stray == nil {
			stray = fmt.Errorf("block %.40q is not a plain certificate (%w)", block.Type, err)
		}
	}
	return loaded, stray
}

// countBegun returns how many certificates a person sees in a text.
func countBegun(text []byte) int { return bytes.Count(text, []byte("BEGIN CERTIFICATE-")) }

// explainEncoding returns why PEM blocks of a file do not load, and the fix. what is "certificate" or
// "private key".
func explainEncoding(f File, what string) (cause string, next hint.Text) {
	tool := "pkey"
	if what == "certificate" {
		tool = "x509"
	}
	switch {
	case len(bytes.TrimSpace(f.Data)) == 0:
		cause = "is empty"
	case bytes.Contains(f.Data, []byte(byteOrderMark+"-----")):
		return "has a byte order mark (BOM)",
			hint.F("{sed -i.bak %s %s}", `s/\xef\xbb\xbf//`, f.Path)
	case bytes.Contains(f.Data, []byte("----------BEGIN")):
		return "lacks a newline between two PEM blocks",
			hint.F("{sed -i.bak %s %s}", `s/-----\(-----B\)/-----\n\1/`, f.Path)
	case bytes.Contains(f.Data, []byte(strings.ToUpper(what)+"-----")):
		cause = "has a truncated or damaged PEM block"
	case f.Data[0] == 0x30: // a SEQUENCE
		return "is DER, not PEM",
			hint.F("replace it with the output of: {openssl %s -inform DER -in %s}", tool, f.Path)
	default:
		cause = "contains no " + what
	}
	return cause, hint.Plain("replace the file with an intact copy")
}

// isReadable reports whether the content of a file is known, and adds the reason if not.
func (j *judge) isReadable(f File) bool {
	cause := f.Err
	if e, ok := errors.AsType[*fs.PathError](cause); ok {
		cause = e.Err
	}
	switch {
	case f.Hidden && errors.Is(cause, fs.ErrPermission):
		j.notef(Info, "unchecked", hint.Plain("run the same command as root"), "some files were not checked: %v", cause)
	case f.Hidden:
		j.notef(Info, "unchecked", hint.Text{}, "%s was not checked: %v", f.Path, cause)
	case cause != nil:
		j.failf("unreadable",
			hint.F("restore the file, or find the setting that names it: {steward config show}"),
			"%s cannot be read: %v", f.Path, cause)
	}
	if f.DeniedTo != "" {
		j.failf("unreadable", hint.F("{chown %s %s}", f.DeniedTo, f.Path),
			"%s cannot be read by user %s", f.Path, f.DeniedTo)
	}
	return cause == nil
}

// loadChain returns the certificates that the role shows, leaf first.
func (j *judge) loadChain() []*x509.Certificate {
	if !j.isReadable(j.File) {
		return nil
	}
	chain, err := certs.Parse(j.File.Data)
	if err != nil {
		j.failf("encoding", j.reissue(), "%s has an invalid certificate: %v", j.File.Path, err)
		return nil
	}
	if len(chain) > 0 && len(chain) >= countBegun(j.File.Data) {
		return chain
	}
	if cause, next := explainEncoding(j.File, "certificate"); len(chain) == 0 {
		j.failf("encoding", next, "%s %s", j.File.Path, cause)
	} else {
		j.notef(Warning, "encoding", next, "%s %s", j.File.Path, cause)
	}
	return chain
}

// judgeKey loads the pair as etcd does, and explains a failure.
func (j *judge) judgeKey(chain []*x509.Certificate) {
	if j.Key.Path == "" || !j.isReadable(j.Key) {
		return
	}
	_, err := tls.X509KeyPair(j.File.Data, j.Key.Data)
	switch {
	case err == nil:
	case bytes.Contains(j.Key.Data, []byte("ENCRYPTED")):
		j.failf("key", hint.F("replace it with the output of: {openssl pkey -in %s}", j.Key.Path),
			"key %s is encrypted, and no passphrase can be configured", j.Key.Path)
	case hasPairIn(chain[1:], j.Key.Data):
		j.failf("key", hint.Plain("move the leaf certificate to the top of the file"),
			"%s has another certificate before the one of its key", j.File.Path)
	case strings.Contains(err.Error(), "does not match"):
		j.failf("key", j.vouch(), "key %s does not match certificate %s", j.Key.Path, j.File.Path)
	default:
		cause, next := explainEncoding(j.Key, "private key")
		j.failf("key", next, "key %s %s", j.Key.Path, cause)
	}
}

func hasPairIn(certs []*x509.Certificate, key []byte) bool {
	for _, c := range certs[:min(len(certs), maxDepth)] {
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
		if _, err := tls.X509KeyPair(text, key); err == nil {
			return true
		}
	}
	return false
}

// IsCRL reports whether any version of etcd reads the data as a CRL.
func IsCRL(data []byte) bool {
	_, _, err := parseCRL(data)
	return err == nil
}

// parseCRL returns the revoked serials. legacy reports that only etcd 3.5 reads the list: it is PEM, or of
// version 1.
func parseCRL(data []byte) (serials []*big.Int, legacy bool, err error) {
	if list, err := x509.ParseRevocationList(data); err == nil {
		for _, e := range list.RevokedCertificateEntries {
			serials = append(serials, e.SerialNumber)
		}
		return serials, false, nil
	}
	list, err := x509.ParseCRL(data) //nolint:staticcheck // the function that etcd 3.5 calls
	if err != nil {
		return nil, false, err
	}
	for _, e := range list.TBSCertList.RevokedCertificates {
		serials = append(serials, e.SerialNumber)
	}
	return serials, true, nil
}
