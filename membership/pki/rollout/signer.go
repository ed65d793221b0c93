package rollout

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership/pki"
)

// A SigningRequest is a signing request of one of the plan's machines.
type SigningRequest struct {
	Name string // unique in the plan, and safe as the name of a file
	*x509.CertificateRequest
}

// A Signer returns a chain for each request, leaf first.
type Signer func(ctx context.Context, b *Basis, requests []SigningRequest) ([][]*x509.Certificate, error)

// SignWith returns a signer that has the CA's key.
func SignWith(ca *pki.Authority) Signer {
	return func(_ context.Context, b *Basis, requests []SigningRequest) (chains [][]*x509.Certificate,
		_ error,
	) {
		if !ca.Cert.Equal(b.Authority.Cert) {
			return nil, fail.New(fail.Usage, fmt.Errorf("the plan was made with another CA (%s)",
				b.Authority.Cert.Subject), hint.F("{%s --ca DIR}", Command(b.Kind)))
		}
		for _, r := range requests {
			chain, err := ca.Sign(r.CertificateRequest, time.Now(), b.Validity)
			if err != nil {
				return nil, fmt.Errorf("sign %s: %w", r.Name, err)
			}
			chains = append(chains, chain)
		}
		return chains, nil
	}
}

// SignElsewhere returns a signer that writes NAME.csr into a directory, and waits for a fitting NAME.crt.
func SignElsewhere(dir string, say func(format string, a ...any)) Signer {
	return func(ctx context.Context, b *Basis, requests []SigningRequest) (chains [][]*x509.Certificate,
		_ error,
	) {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, err
		}
		for _, r := range requests {
			text := pki.EncodeRequest(r.CertificateRequest)
			if err := atomicfile.Write(filepath.Join(dir, r.Name+".csr"), text, 0o644); err != nil {
				return nil, err
			}
		}
		say("wrote %s to %s; save the answer to each NAME.csr as NAME.crt",
			term.Counted(len(requests), "request", "requests"), dir)
		said := ""
		for _, r := range requests {
			if _, err := wait.Until(ctx, normalPace.Poll, wait.Forever, func() (bool, error) {
				chain, err := readAnswer(filepath.Join(dir, r.Name+".crt"), r, b.Authority)
				if err == nil {
					chains = append(chains, chain)
				} else if err.Error() != said {
					said = err.Error()
					say("waiting for %s", said)
				}
				return err == nil, nil
			}); err != nil {
				return nil, err
			}
		}
		return chains, nil
	}
}

func readAnswer(file string, r SigningRequest, ca *pki.Authority) (chain certificates, err error) {
	text, err := rootdir.ReadNamed(file, rootdir.MaxPEM)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New(file)
	}
	if err == nil {
		chain, err = pki.ParseCertificates(text)
	}
	if err == nil {
		err = pki.CheckAnswer(r.CertificateRequest, chain, certificates{ca.Anchor()}, time.Now())
	}
	if err != nil {
		return nil, fmt.Errorf("another %s: %w", file, err)
	}
	for _, issuer := range ca.Certificates() { // a bundle may have only the root
		if issuer.CheckSignatureFrom(issuer) != nil {
			chain = chain.with(issuer)
		}
	}
	return chain, nil
}
