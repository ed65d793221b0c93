package vitals

import (
	"crypto/x509"
	"fmt"
	"testing"
)

func TestAuthorities(t *testing.T) {
	old := []*x509.Certificate{{RawSubjectPublicKeyInfo: []byte("old")}}
	fresh := []*x509.Certificate{{RawSubjectPublicKeyInfo: []byte("new")}}
	for name, c := range map[string]struct {
		backup, live authorities
		want         string
	}{
		"unchanged":            {authorities{old, old}, authorities{old, old}, ""},
		"kubeadm init":         {authorities{old, old}, authorities{fresh, old}, "cluster-ca note;cluster-info failed;"},
		"replaced on purpose":  {authorities{old, old}, authorities{fresh, fresh}, "cluster-ca note;"},
		"during a rotation":    {authorities{old, old}, authorities{append(fresh, old...), old}, ""},
		"wrong in the backup":  {authorities{fresh, old}, authorities{fresh, old}, "cluster-info note;"},
		"without cluster-info": {authorities{old, nil}, authorities{old, nil}, ""},
	} {
		got := ""
		for _, f := range judgeAuthorities(c.backup, c.live, nil) {
			got += fmt.Sprintf("%s %s;", f.Check, f.State)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
