package examiner

import (
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

func TestContact(t *testing.T) {
	t.Parallel()
	plain := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	secure := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true, TLS: true})
	for url, want := range map[string]recovery.Reply{
		plain.PeerURL(0):               recovery.Greeted,
		secure.Endpoint(0):             recovery.Refused,
		"http://" + lab.NoListener:     recovery.Closed,
		"http://" + lab.BlackHole(t):   recovery.NoReply,
		"http://nowhere..invalid:2380": recovery.NoReply,
	} {
		access := probe.EndpointAccess{Timeout: time.Minute}
		if want == recovery.NoReply { // only these wait for the timeout
			access.Timeout = 100 * time.Millisecond
		}
		got := contact(t.Context(), access, recovery.Member{PeerURL: url})
		if got.Reply != want || (got.Reason == "") != (want == recovery.Greeted) {
			t.Errorf("%s: got %+v, want %s", url, got, want)
		}
	}
}

// TestContactNamesMTU: a path that drops large packets lets the connection through, and not the certificates.
func TestContactNamesMTU(t *testing.T) {
	t.Parallel()
	mute := forge.Must((&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0"))
	defer func() { _ = mute.Close() }()
	for at, want := range map[string]bool{mute.Addr().String(): true, lab.BlackHole(t): false} {
		member := recovery.Member{PeerURL: "https://" + at}
		got := contact(t.Context(), probe.EndpointAccess{Timeout: time.Second}, member)
		if strings.Contains(got.Reason, "MTU") != want {
			t.Errorf("%s: got %q", at, got.Reason)
		}
	}
}

func TestDoctorNamesManifest(t *testing.T) {
	t.Parallel()
	const scheduler = "metadata: {name: kube-scheduler}\nspec: {containers: [{name: s, command: [kube-scheduler]}]}\n"
	for name, x := range map[string]struct{ text, want string }{
		"kube-apiserver.yaml": {"spec:\n  a: b\n - c\n", "the manifest of kube-apiserver cannot be read"},
		"kube-scheduler.yaml": {scheduler, "kube-apiserver has no manifest"},
		"etcd.yaml":           {stoppedPod, ""},
	} {
		root := t.TempDir()
		fixture.Put(t, root, "proc/self/.keep", "")
		fixture.Put(t, root, "etc/kubernetes/manifests/"+name, x.text)
		got := crashing(t.Context(), host.Detect(root))
		if (len(got) == 0) != (x.want == "") || (len(got) > 0 && !strings.Contains(got[0].Means, x.want)) {
			t.Errorf("only %s: got %+v, want %q", name, got, x.want)
		}
	}
}

// TestCauseLeadsOutage: health groups the symptoms of an outage, which must not pass for its explanation.
func TestCauseLeadsOutage(t *testing.T) {
	t.Parallel()
	silent := probe.Answer{Endpoint: "https://127.0.0.1:2379", Err: errors.New("connection refused")}
	in := health.Input{Now: time.Now(), View: &probe.View{Answers: []probe.Answer{silent}}}
	lead := &host.Cause{Kind: host.OfSurroundings, Text: "etcd was killed: out of memory"}
	addCauses(&in, recovery.Observe(in, health.Judge(in)), lead)
	found := health.Judge(in)
	isLead := func(f health.Finding) bool { return f.Text == lead.Text && f.Severity == health.Critical }
	isApart := func(f health.Finding) bool {
		return f.Severity > health.Info && f.Cause != health.CauseObstacle
	}
	if !slices.ContainsFunc(found, isLead) || slices.ContainsFunc(found, isApart) {
		t.Errorf("the cause does not explain the outage: %+v", found)
	}
}
