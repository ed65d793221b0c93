package kit

import (
	"path"
	"slices"
	"strings"
)

const whyNoCAKey = "private key of a certificate authority; kit.ca_keys is not set"

// sortOutCAKeys removes the private keys of certificate authorities, or adds those that no program names.
// Whoever has such a key can issue certificates for everybody. A self-signed certificate that a program
// serves with is an authority, too, and keeps its key.
func (c *collector) sortOutCAKeys() {
	authorities := map[string]bool{}
	var beside []string
	for name, e := range c.entries {
		for _, cert := range Certificates(e.Data) {
			if cert.IsCA {
				authorities[string(cert.RawSubjectPublicKeyInfo)] = true
				beside = append(beside, keyNames(name)...)
			}
		}
	}
	for _, name := range beside {
		if st, _, err := c.Entry(name); err == nil && st.Mode().IsRegular() {
			c.addFile(name, nil)
		}
	}
	if c.options.CAKeys {
		return
	}
	for name, e := range c.entries {
		// the owner of a key-file could exchange it with a link to an authority's key
		if c.used[name] && !c.redirected[name] || !hasPrivateKey(e.Data) {
			continue
		}
		for _, key := range PublicKeys(e.Data) {
			if authorities[key] {
				delete(c.entries, name)
				c.missing[name] = whyNoCAKey
			}
		}
	}
}

// OmittedCAKeys returns all keys of authorities that are not in the kit. kubeadm needs each of them to renew
// certificates and to join a master.
func (k *Kit) OmittedCAKeys() (files []string) {
	for _, m := range k.Missing {
		if m.CAKey {
			files = append(files, m.Path)
		}
	}
	return files
}

// NeededKeys returns the keys of authorities that are not in the kit, although a program reads them. Unless
// they are copied from elsewhere, the controller manager does not start.
func (k *Kit) NeededKeys() (files []string) {
	for _, m := range k.Missing {
		if m.CAKey && slices.ContainsFunc(k.Uses, func(u Use) bool { return u.Path == m.Path }) {
			files = append(files, m.Path)
		}
	}
	return files
}

// keyNames returns how the key of a certificate's file can be called: ca.crt and ca.key, ca.pem and
// ca-key.pem.
func keyNames(cert string) []string {
	stem, ext := strings.TrimSuffix(cert, path.Ext(cert)), path.Ext(cert)
	if isForeign(cert) || ext == "" {
		return nil
	}
	return []string{stem + ".key", stem + "-key" + ext}
}
