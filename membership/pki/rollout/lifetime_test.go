package rollout

import (
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"etcd-steward/membership"
	"etcd-steward/membership/pki"
)

func TestWarnsOfEarlierExpiry(t *testing.T) {
	now := time.Date(2027, time.January, 1, 12, 0, 0, 0, time.UTC)
	ca, err := pki.NewAuthority("ca", "", now, 0)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		yearsLeft int
		opts      Options
		want      []string
	}{
		"kubespray's": {100, Options{}, []string{
			"certificates will expire by 2028-01-01, not 2127-01-02 (--validity)",
		}},
		"kubeadm's":         {1, Options{}, nil},
		"a chosen validity": {100, Options{Validity: 90 * 24 * time.Hour}, nil},
		"an external CA":    {100, Options{ExternalCA: true}, nil},
		"only the peers'": {100, Options{Only: PeerSide}, []string{
			"certificates will expire by 2028-01-01 (--validity)",
		}},
		"minutes for months": {1, Options{Validity: 6 * time.Minute}, []string{
			"certificates will expire WITHIN A DAY: 6m0s after signing (--validity)",
		}},
		"beyond the CA": {1, Options{Validity: 20 * 365 * 24 * time.Hour}, []string{
			"certificates will expire with their CA, on 2036-12-29",
		}},
	} {
		o := healthy(3)
		o.View.At, c.opts.Signer = now, membership.Operator
		o.View.Answers[1].Certificates = []*x509.Certificate{{NotAfter: now.AddDate(c.yearsLeft, 0, 1)}}
		p, err := New(o, RotateLeaf, ca, c.opts)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(p.Warnings, c.want) {
			t.Errorf("%s: warnings %q, want %q", name, p.Warnings, c.want)
		}
	}
}
