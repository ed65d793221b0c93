package certfile

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/membership/pki"
)

// keptPrefix and a tag name the directory with the staged keys and the replaced files of that tag.
const keptPrefix = ".steward-"

// KeptDir returns the directory with the files that were replaced under a tag, for a key or a bundle.
func KeptDir(m *host.Machine, file, tag string) string {
	resolved, _ := resolvePath(m, file)
	return path.Join(path.Dir(cmp.Or(resolved, file)), keptPrefix+tag)
}

func (s *fileSet) keptEntry(kind string) entry { return entry{s.kept, s.files[0].name + "." + kind} }

func (s *fileSet) keptEntries(version string) (all []entry) {
	for i := range s.files {
		all = append(all, s.keptEntry(version+"-"+partNames[i]))
	}
	return all
}

func (s *fileSet) keepVersion(version string, all []*content) (err error) {
	for i, e := range s.keptEntries(version) {
		err = errors.Join(err, e.write(all[i]))
	}
	return err
}

// replaceKeeping is exchange after the first version under the tag was kept.
func (s *fileSet) replaceKeeping(old, next []*content) error {
	if slices.EqualFunc(old, next, (*content).sameData) {
		return nil
	}
	marker, err := s.keptEntry("kept").read()
	if err == nil && marker == nil {
		if err = s.keepVersion("old", old); err == nil {
			err = s.keptEntry("kept").write(ownContent(nil, 0o600))
		}
	}
	if err != nil {
		return err
	}
	return s.exchange(old, next)
}

// restoreKept undoes replaceKeeping, and keeps the present files.
func (s *fileSet) restoreKept() error {
	if marker, err := s.keptEntry("kept").read(); marker == nil {
		return err
	}
	old, errOld := readEntries(s.keptEntries("old"))
	present, err := s.read()
	if err = errors.Join(errOld, err); err != nil {
		return err
	}
	if !slices.EqualFunc(old, present, (*content).sameData) {
		if err := errors.Join(s.keepVersion("undone", present), s.writeVersion("new", old)); err != nil {
			return err
		}
		if err := s.exchange(present, old); err != nil {
			return err
		}
	}
	return s.keptEntry("kept").write(nil)
}

// Install replaces a pair with a chain, leaf first, and the key that was staged under the tag. The files keep
// their owner, mode, ACL and SELinux label; new ones belong to the pair's user. A child process loads them
// as that user before the swap. Symbolic links stay, and other hard links keep the previous pair.
func Install(ctx context.Context, m *host.Machine, p Pair, chain []*x509.Certificate, tag string) error {
	return withLoaded(ctx, m, p, chain, tag, true)
}

// CheckInstall is [Install] without the swap. The pair's user sees only a worthless pair.
func CheckInstall(ctx context.Context, m *host.Machine, p Pair, chain []*x509.Certificate, tag string) error {
	return withLoaded(ctx, m, p, chain, tag, false)
}

func withLoaded(ctx context.Context, m *host.Machine, p Pair, chain []*x509.Certificate, tag string,
	swap bool,
) error {
	return withFiles(m, []string{p.Cert, p.Key}, tag, true, func(s *fileSet) error {
		key, errKey := s.keptEntry(stagedKey).read()
		old, err := s.read()
		if err = errors.Join(errKey, err); err != nil {
			return err
		}
		advice := hint.F("request another certificate: {steward tls csr}")
		if key == nil {
			return fail.Refused(fmt.Errorf("no key is staged for %s", p.Cert), advice)
		}
		cert := pki.EncodeCertificates(chain...)
		if _, err := tls.X509KeyPair(cert, key.data); err != nil {
			return fail.Refused(fmt.Errorf("new certificate for %s: %w", p.Cert, err), advice)
		}
		secret, err := p.keyAccess(old[len(old)-1], chain[0])
		if err != nil {
			return err
		}
		// A key that stays keeps its encoding: kube-apiserver cannot verify tokens with ECDSA in PKCS #8.
		if _, err := tls.X509KeyPair(cert, secret.data); err == nil {
			if key.data = secret.data; len(old) == 1 {
				key.data = withoutCertificates(secret.data)
			}
		}
		if !swap {
			if cert, key.data, err = worthlessPair(); err != nil {
				return err
			}
		}
		public := cmp.Or(old[0], &content{uid: p.UID, gid: p.GID, mode: 0o644})
		next := []*content{public.withData(cert), secret.withData(key.data)}
		if len(old) == 1 {
			next = []*content{secret.withData(slices.Concat(cert, key.data))}
		}
		if err := s.writeVersion("new", next); err != nil {
			return err
		}
		if err := s.loadAsUser(ctx, m, p); err != nil || !swap {
			return err
		}
		return s.replaceKeeping(old, next)
	})
}

func worthlessPair() (cert, key []byte, err error) {
	self, err := pki.NewAuthority("load test", "", time.Now(), 0)
	if err != nil {
		return nil, nil, err
	}
	key, err = pki.EncodeKey(self.Key)
	return pki.EncodeCertificates(self.Cert), key, err
}

func withoutCertificates(text []byte) (others []byte) {
	for block := range certs.Blocks(text) {
		if block.Type != "CERTIFICATE" {
			others = append(others, pem.EncodeToMemory(block)...)
		}
	}
	return others
}

// Revert restores the pair that [Install] replaced under a tag, by one rename. If there was none, the files
// move to the tag's directory.
func Revert(m *host.Machine, p Pair, tag string) error {
	return withFiles(m, []string{p.Cert, p.Key}, tag, false, (*fileSet).restoreKept)
}

// ReadBundle returns the certificates of a trust bundle, or the chain of a pair.
func ReadBundle(m *host.Machine, file string) ([]*x509.Certificate, error) {
	text, err := m.Tree().Read(file)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	all, err := pki.ParseCertificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return all, nil
}

// WriteBundle replaces or creates a trust bundle. If the content is the same, the modification time stays.
func WriteBundle(m *host.Machine, file string, certs []*x509.Certificate, tag string) error {
	if len(certs) == 0 {
		return fmt.Errorf("refusing to write %s without a certificate", file)
	}
	return withFiles(m, []string{file}, tag, true, func(s *fileSet) error {
		old, err := s.read()
		if err != nil {
			return err
		}
		next := cmp.Or(old[0], ownContent(nil, 0o644)).withData(pki.EncodeCertificates(certs...))
		return s.replaceKeeping(old, []*content{next})
	})
}

// RevertBundle restores the bundle from before the first [WriteBundle] under a tag.
func RevertBundle(m *host.Machine, file, tag string) error {
	return withFiles(m, []string{file}, tag, false, (*fileSet).restoreKept)
}
