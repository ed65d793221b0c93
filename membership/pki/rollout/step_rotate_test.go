package rollout

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/membership/pki"
)

// checkNoKeys fails the test if the store, a journal or the output of a command has a private key.
func (m *masters) checkNoKeys() {
	m.t.Helper()
	if err := filepath.WalkDir(m.dir, func(file string, d fs.DirEntry, err error) error {
		// The second text begins every P-256 key in PKCS #8 and base64.
		for _, mark := range []string{"PRIVATE KEY", "MIGHAgEAMBMGByqGSM49"} {
			if err == nil && !d.IsDir() && strings.Contains(string(must(os.ReadFile(file))), mark) {
				m.t.Errorf("%s has a private key", file)
			}
		}
		return err
	}); err != nil {
		m.t.Fatal(err)
	}
}

// A client that was confirmed by mistake loses one member for a moment, and no write.
func TestRotateForgottenClient(t *testing.T) {
	lab.System(t)
	t.Parallel()
	old, next := newCA("old"), newCA("new")
	m := newMasters(t, shape{client: old, peer: old})
	fixture.Put(t, m.hosts["m2"].Root, "etc/etcd/pki/trusted-ca-key.pem",
		string(must(pki.EncodeKey(old.Key))))
	conf, switched := following(old, next)
	writer := m.write("/tls/", conf)
	tr := m.open(RotateCA, next, Options{Observe: 5 * time.Second})
	first := tr.steps(ActionDistrust)[0].Party
	others := tr.startAll(first)
	stop := m.knock(conf)
	tr.start(first)().want(t, fail.Unsafe, "clients cannot connect to "+first+": 127.0.0.1")
	stop()
	if !strings.Contains(tr.log(), "m1: 127.0.0.1 (rollout.test, process") {
		t.Error("the client was not listed")
	}
	m.accepts(true, "the old CA's certificate", conf)
	switched.Store(true)
	tr.start(first)().want(t, fail.OK, "")
	others(fail.OK)
	m.checkWrites(writer.Stop(), conf)
	m.checkMutual(next)
	m.checkNoKeys()
	files := m.files()
	if key := "m2/etc/etcd/pki/trusted-ca-key.pem"; files[key] != "" || files[key+".retired-"+tr.Plan] == "" {
		t.Error("the old CA's key was not renamed")
	}
}

func TestRotateOneSideByExternalCA(t *testing.T) {
	lab.System(t)
	t.Parallel()
	client, peer, next := newCA("clients"), newCA("peers"), newCA("new peers")
	m := newMasters(t, shape{client: client, peer: peer})
	peers := Options{Only: PeerSide}
	m.refuses(RotateCA, next, Options{}, "separate CAs")
	m.refuses(RotateLeaf, client, Options{}, "separate CAs")
	m.refuses(RotateCA, peer, peers, "from the CA CN=peers already")
	m.refuses(RotateLeaf, next, peers, "issued by another CA (CN=peers)")
	before := m.files()
	tr := m.open(RotateCA, next, peers)
	tr.CSRDir = t.TempDir()
	wait := tr.startAll()
	tr.awaitLine("wrote 3 requests")
	answer := func(ca *pki.Authority) {
		for _, file := range must(filepath.Glob(tr.CSRDir + "/*.csr")) {
			chain := must(ca.Sign(must(pki.ParseRequest(must(os.ReadFile(file)))), time.Now(), 0))
			fixture.Put(t, "/", strings.TrimSuffix(file, "csr")+"crt",
				string(pki.EncodeCertificates(chain...)))
		}
	}
	answer(peer)
	tr.awaitLine("waiting for another ")
	answer(next)
	wait(fail.OK)
	tr.checkDone()
	for name, text := range m.files() {
		if ofPeers := strings.Contains(name, "/peer-"); ofPeers == (text == before[name]) {
			t.Errorf("%s: changed is %t, want %t", name, !ofPeers, ofPeers)
		}
	}
}
