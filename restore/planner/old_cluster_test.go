package planner

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/cluster"
)

// TestFileOutsiders restores a file of three members on m2. Even a minority must be declared gone.
func TestFileOutsiders(t *testing.T) {
	r := newRig(t)
	r.addEtcd(manifests, "etcd", 12379)
	m3, err := net.Listen("tcp", "127.0.0.1:0")
	r.must(err)
	defer m3.Close()
	n := r.node()
	site, err := n.offlineSite()
	r.must(err)
	own := cluster.Member{Name: "m2", PeerURLs: []string{"http://127.0.0.2:12380"}}
	check := func(gone ...string) error {
		return (&Restoration{
			Node: n, site: site, options: Options{File: &File{}, Single: true, Gone: gone},
			basis: cluster.Basis{Members: []cluster.Member{own}, Old: []cluster.Member{
				{Name: "m1", PeerURLs: []string{"http://" + lab.NoListener}},
				own,
				{Name: "m3", PeerURLs: []string{"http://" + m3.Addr().String()}},
			}},
		}).checkOutsiders(t.Context())
	}
	if err := check("m1", "m3"); fail.ExitCode(err) != fail.Unsafe || !strings.HasSuffix(err.Error(), "answer: m3") {
		t.Errorf("while m3 listens: %v", err)
	}
	m3.Close()
	if err := check("m3"); !strings.HasSuffix(fail.AdviceOf(err).String(), "--gone m1,m3") {
		t.Errorf("with m1 silent: %v", err)
	}
	r.must(check("m1", "m3"))
}

func TestGrownCluster(t *testing.T) {
	peers := func(id uint64) []string { return []string{fmt.Sprintf("http://192.0.2.%d:2380", id)} }
	for name, c := range map[string]struct {
		backup, present, answering []uint64
		want                       int
	}{
		"joined":          {[]uint64{1}, []uint64{1, 2, 3}, []uint64{1, 2, 3}, 3},
		"replaced":        {[]uint64{1, 2, 3}, []uint64{1, 2, 4}, []uint64{4}, 3},
		"joined and lost": {[]uint64{1}, []uint64{1, 2, 3}, []uint64{1}, 0},
		"started empty":   {[]uint64{1, 2, 3}, []uint64{1}, []uint64{1}, 0},
		"other machines":  {[]uint64{1}, []uint64{2, 3}, []uint64{2, 3}, 0},
	} {
		r := &Restoration{present: presentCluster{answering: c.answering}}
		for _, id := range c.backup {
			r.basis.Members = append(r.basis.Members, cluster.Member{Name: fmt.Sprint("m", id), PeerURLs: peers(id)})
		}
		for _, id := range c.present {
			r.present.Members = append(r.present.Members, probe.Member{ID: id, Name: fmt.Sprint("m", id), PeerURLs: peers(id)})
		}
		if got := r.grownCluster(); strings.Count(got, "=") != c.want {
			t.Errorf("%s: %q, want %d members", name, got, c.want)
		}
	}
}

// TestPresentAddresses restores m2 alone. Its settings have the members at 127.0.0.x.
func TestPresentAddresses(t *testing.T) {
	for name, c := range map[string]struct{ ownListed, want string }{
		"the settings were corrected": {"http://127.0.1.2:12380", "http://127.0.0.3:12380"},
		"the settings are outdated":   {"http://127.0.0.2:12380", "http://127.0.1.3:12380"},
	} {
		r := newRig(t)
		r.addEtcd(manifests, "etcd", 12379)
		n := r.node()
		site, err := n.offlineSite()
		r.must(err)
		restoration := &Restoration{Node: n, site: site, basis: cluster.Basis{
			Members: []cluster.Member{{Name: "m2", PeerURLs: []string{"http://127.0.0.2:12380"}}},
			Old: []cluster.Member{
				{Name: "m2", PeerURLs: []string{c.ownListed}},
				{Name: "m3", PeerURLs: []string{"http://127.0.1.3:12380"}},
			},
		}}
		r.must(restoration.checkOld(t.Context()))
		left := LeftOut(restoration.basis)
		if got := AddCommand(left[len(left)-1]).String(); got != "steward member add m3 "+c.want {
			t.Errorf("%s: %s", name, got)
		}
	}
}
