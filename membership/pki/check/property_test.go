package check

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// treesPerStart is how many trees share the two CA files and the settings of one etcd process.
const treesPerStart = 7

// A trial counts the verdicts of TestVerdictsOfEtcd.
type trial struct {
	trees        int
	works, fails map[string]int // by role
	differences  map[string]int // between openssl and etcd
}

// TestVerdictsOfEtcd compares the verdict on each role with that of a real etcd, for random trees of CAs,
// leaf certificates, bundles and CRLs. The documentation must list each way in which openssl differs.
func TestVerdictsOfEtcd(t *testing.T) {
	lab.System(t)
	lab.SkipShort(t)
	seed, want := lab.Seed(t), 250
	if lab.Soaking() {
		want = 3000
	}
	tr := trial{works: map[string]int{}, fails: map[string]int{}, differences: map[string]int{}}
	for i := uint64(0); tr.trees < want && int(i) < want && !t.Failed(); i++ {
		version := []string{"3.5", "3.6", "3.7"}[i%3]
		lab.Tool(t, "etcd-"+version)
		t.Run(fmt.Sprint(i, "-", version), func(t *testing.T) {
			tr.tryStart(t, newGrower(rand.New(rand.NewPCG(seed, i))), version)
		})
	}
	t.Logf("%d trees\nworks: %v\nfails: %v\nopenssl: %v", tr.trees, tr.works, tr.fails, tr.differences)
	for _, role := range []string{
		"server", "gateway", "metrics", "peer server", "peer client", "API server", "health check",
	} {
		if tr.trees < want || tr.works[role] < 10 || tr.fails[role] < 10 {
			t.Errorf("%s: too few verdicts of one kind", role)
		}
	}
	page := string(forge.Must(os.ReadFile(lab.Path("docs/develop/checks.md"))))
	for difference := range tr.differences {
		if !strings.Contains(page, "| "+difference+" |") {
			t.Errorf("docs/develop/checks.md does not list that openssl %s", difference)
		}
	}
}

func (tr *trial) tryStart(t *testing.T, g *grower, version string) {
	var flags []string
	for _, choices := range [][]string{
		{"--client-crl-file=/client.crl", ""},
		{"--peer-crl-file=/peer.crl", ""},
		{"--peer-cert-allowed-cn=member", "--peer-cert-allowed-hostname=etcd.test", "", ""},
		{
			"--client-cert-allowed-hostname=etcd.test", "--client-cert-auth=false", "--client-cert-auth", "",
			"",
		},
	} {
		flags = append(flags, strings.Fields(choices[g.IntN(len(choices))])...)
	}
	o := newOracle(t, flags...)
	o.put(map[string]string{"ca.crt": g.bundle(), "peer-ca.crt": g.bundle()})
	m, good := host.Detect(o.root), forge.New("good", nil)
	view := &probe.View{Answers: []probe.Answer{{
		ClusterID: 1, MemberID: 1, Version: version,
		Members: []probe.Member{
			{ID: 1, PeerURLs: []string{"https://" + o.peer}},
			{ID: 2, PeerURLs: []string{"https://" + o.neighbour.Addr().String()}},
		},
	}}}
	for i := range treesPerStart {
		g.parsing = i == 0 // otherwise etcd does not start
		files, results, actual := g.tree(), map[string]Result{}, map[string]bool{}
		o.put(files)
		for _, r := range Judge(CollectMachine(t.Context(), m, CollectOptions{View: view, Thorough: true}),
			time.Now()) {
			if !strings.HasPrefix(r.Where, "http:") {
				results[r.Role] = r
			}
		}
		if i == 0 {
			if !tr.compareStart(o, version, results) {
				return
			}
			// The gateway keeps its first connection, so it has one verdict for each start.
			actual["gateway"] = o.mustAsk(http.MethodPost, "http://"+o.client+"/v3/kv/range", nil)
		}
		actual["server"], actual["metrics"] = o.isTrusted(o.client), o.isTrusted(o.metrics)
		// From here on etcd judges others, and its own pairs must not be in the way.
		o.put(map[string]string{
			"server.crt": good.PEM(), "server.key": good.KeyPEM(), "peer.crt": good.PEM(),
			"peer.key": good.KeyPEM(),
		})
		actual["peer server"], actual["peer client"] = o.trustsPeer(files), o.accepts(o.peer, files, "peer")
		actual["API server"] = o.accepts(o.client, files, "api")
		actual["health check"] = o.accepts(o.client, files, "admin")
		for role, works := range actual {
			if r, ok := results[role]; !ok || r.Fails() == works {
				t.Errorf("tree %d, %s, %q: works with etcd: %t; state %q: %+v", i, role, flags, works,
					r.State, r.Problems)
			}
			tr.count(role, works)
		}
		tr.compareOpenSSL(o, results["API server"])
		tr.trees++
	}
}

func (tr *trial) count(role string, works bool) {
	if works {
		tr.works[role]++
	} else {
		tr.fails[role]++
	}
}

// compareStart reports whether etcd starts. It must exit exactly if a CA file is said to prevent its start.
func (tr *trial) compareStart(o *oracle, version string, results map[string]Result) bool {
	fatal := slices.ContainsFunc(slices.Concat(results["client CA"].Problems, results["peer CA"].Problems),
		func(p Problem) bool { return p.Code == "bundle-block" })
	if up := o.starts(version); up == fatal {
		o.t.Fatalf("etcd starts: %t; predicted: %t", up, !fatal)
	}
	tr.count("start", !fatal)
	return !fatal
}

var opensslError = regexp.MustCompile(`error (\d+) at \d+ depth`)

// compareOpenSSL notes where `openssl verify` judges a client's certificate differently.
func (tr *trial) compareOpenSSL(o *oracle, r Result) {
	cmd := exec.Command("openssl", "verify", "-no-CApath", "-no-CAstore", "-purpose", "sslclient",
		"-CAfile", "ca.crt", "-untrusted", "api.crt", "api.crt")
	cmd.Dir = o.root
	out, err := cmd.CombinedOutput()
	if r.Fails() != (err != nil) {
		o.t.Logf("openssl differs: %q; %v", out, r.Problems)
	}
	switch found := opensslError.FindSubmatch(out); {
	case cmd.ProcessState == nil:
		o.t.Fatal(err)
	case r.Fails() == (err != nil):
	case r.Fails():
		first := slices.IndexFunc(r.Problems, func(p Problem) bool { return p.Fails })
		tr.differences["accepts despite `"+r.Problems[first].Code+"`"]++
	case found != nil:
		tr.differences["rejects with error "+string(found[1])]++
	default:
		tr.differences["cannot load a file"]++
	}
}
