package change

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"os"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
)

// TestCertificatesThroughPlan takes an empty machine as far as its checks, and rolls back.
func TestCertificatesThroughPlan(t *testing.T) {
	slow(t)
	t.Parallel()
	r := newRig(t, lab.EtcdOptions{TLS: true})
	master := dirhost.New(t, "m0", "", "ETCD_NAME=m0\nETCD_CERT_FILE=/tls/m0.crt\nETCD_KEY_FILE=/tls/m0.key\n"+
		"ETCD_TRUSTED_CA_FILE=/tls/ca.crt\n").Root
	for name, from := range map[string]string{"ca.crt": r.CA.File, "m0.crt": r.Pair.Cert, "m0.key": r.Pair.Key} {
		text, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		fixture.Put(t, master, "tls/"+name, string(text))
	}
	signer, origin := r.site(), r.origin("")
	signer.Host = &Host{Machine: host.Detect(master), Daemon: noDaemon}
	signer.Backup = nil // the plan ends at its backup
	if signer.CanSign(origin.View) {
		t.Error("it signs without the CA's key")
	}
	fixture.Put(t, master, "tls/ca.key", r.CA.KeyPEM(t))
	origin.Like, origin.Signs = signer.Host.Like(origin.View), signer.CanSign(origin.View)

	client := "https://" + lab.FreeAddr(t)
	a := &addition{rig: r, name: "m1", url: "http://" + lab.FreeAddr(t)}
	a.root = dirhost.New(t, "m1", lab.Tool(t, "etcd-3.6"), "ETCD_ADVERTISE_CLIENT_URLS="+client+"\n").Root
	p, op := r.open(origin.Add(membership.Newcomer{Name: a.name, PeerURL: a.url}))
	op.Actions = signer.Actions()
	site := a.siteOn(nil)
	runners := map[string]*plan.Runner{membership.Operator: op, a.name: r.invited(p, "m1", site.Actions())}
	ctx := within(t, time.Minute)
	var forward, back errgroup.Group
	for party, runner := range runners {
		forward.Go(func() error { return runner.Run(ctx, p, party) })
	}
	stopped := forward.Wait()
	if st, err := op.State(ctx, p); err != nil || st.Steps[membership.ActionBackup] == nil {
		t.Fatalf("the machine has not passed its checks: %v, %v", stopped, err)
	}
	b, _ := membership.BasisOf(*p)
	e, err := site.Host.Prospect(b)
	if err == nil {
		err = host.CheckServerTLS(site.Host.Machine, e, client, nil)
	}
	if err != nil || e.Value("cert-file") != "/tls/m1.crt" {
		t.Fatalf("%v: %+v", err, e)
	}
	for party, runner := range runners {
		back.Go(func() error { _, err := runner.Rollback(ctx, p, party); return err })
	}
	if err := back.Wait(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"m1.crt", "m1.key", "ca.crt", "ca.key"} {
		if site.Host.Machine.Tree().Exists("/tls/" + name) {
			t.Errorf("%s exists after the rollback", name)
		}
	}
}

func TestRequestsThatAreSigned(t *testing.T) {
	b := membership.Basis{
		Adds: &membership.Newcomer{Name: "m3", PeerURL: "https://10.0.0.3:2380"}, Removes: 3,
		Members: []membership.Spec{
			{ID: 1, PeerURLs: []string{"https://10.0.0.1:2380"}},
			{ID: 2, PeerURLs: []string{"https://m2.etcd.invalid:2380"}},
			{ID: 3, PeerURLs: []string{"https://10.0.0.3:2380"}},
		},
	}
	key, err := pki.NewKey("")
	if err != nil {
		t.Fatal(err)
	}
	admin := &x509.Certificate{Subject: pkix.Name{CommonName: "m3", Organization: []string{"system:masters"}}}
	for name, profile := range map[string]pki.Profile{
		"its own":        {CommonName: "m3", Hosts: []string{"m3", "10.0.0.3", "localhost", "127.0.0.1"}},
		"another member": {CommonName: "m3", Hosts: []string{"10.0.0.1"}},
		"a wildcard":     {CommonName: "m3", Hosts: []string{"*.etcd.invalid"}},
		"a user":         {CommonName: "system:kube-scheduler"},
		"a group":        {Old: admin},
	} {
		csr, err := profile.Request(key)
		if err != nil {
			t.Fatal(err)
		}
		if err := checkRequest(csr, b); (err == nil) != (name == "its own") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// noDaemon returns the daemon's clusters on a machine without steward.yaml.
func noDaemon(*host.Machine) []host.DaemonCluster { return []host.DaemonCluster{{Name: "main"}} }
