package tlsway

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/load"
	"etcd-steward/integration/machines"
)

// A client trusts the CA "old", "new" or "both", and has a certificate of "old", "new", "foreign", or none.
type client struct{ trusts, has string }

var (
	plaintext = client{}
	oldOnly   = client{"old", "old"}
	newToOld  = client{"old", "new"}
	oldToNew  = client{"new", "old"}
	newOnly   = client{"new", "new"}

	allClients = []client{plaintext, oldOnly, newToOld, oldToNew, newOnly, {"both", ""}, {"both", "foreign"}}
)

// issueClients fills w.dir.
func (w *way) issueClients() {
	t, m := w.t, w.net.Machines[0]
	w.mustType("steward tls issue --client calico --out calico --identity key.txt")
	m.Script(t, "cd /root; steward tls issue --client calico --out calico2 --identity new-key.txt --ca new-ca")
	foreign := lab.NewCA(t).Issue(t, "calico", time.Now().Add(lab.Valid))
	files := map[string]string{
		"foreign.crt": readFile(t, foreign.Cert), "foreign.key": readFile(t, foreign.Key),
	}
	for name, from := range map[string]string{
		"old.ca": "etcd-ca/ca.crt", "old.crt": "calico/calico.crt", "old.key": "calico/calico.key",
		"new.ca": "new-ca/ca.crt", "new.crt": "calico2/calico.crt", "new.key": "calico2/calico.key",
	} {
		files[name] = m.ReadFile(t, "/root/"+from)
	}
	files["both.ca"] = files["old.ca"] + files["new.ca"]
	for name, text := range files {
		must(t, os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o600))
	}
}

func addressOf(url string) string { return strings.TrimPrefix(url, "http://") }

func (c client) endpoint(m *machines.Member) string {
	if c == plaintext {
		return m.Endpoint
	}
	return "https://" + addressOf(m.Endpoint)
}

func (w *way) clientConfig(c client) clientv3.Config {
	cfg := w.cluster.ClientConfig(w.t)
	for i, m := range w.cluster.Members {
		cfg.Endpoints[i] = c.endpoint(m)
	}
	if c != plaintext {
		var err error
		pair := filepath.Join(w.dir, c.has)
		cfg.TLS, err = transport.TLSInfo{
			TrustedCAFile: filepath.Join(w.dir, c.trusts+".ca"),
			CertFile:      pair + ".crt", KeyFile: pair + ".key",
		}.ClientConfig()
		must(w.t, err)
	}
	return cfg
}

func (w *way) connect(c client) *clientv3.Client {
	cli, err := clientv3.New(w.clientConfig(c))
	must(w.t, err)
	return cli
}

func (w *way) startWriter(c client) *load.Writer {
	prefix := fmt.Sprintf("/load/%d/", len(w.writers))
	writer := load.Start(w.t, w.clientConfig(c), load.Options{Rate: writeRate(), Prefix: prefix})
	w.writers = append(w.writers, writer)
	writer.Await(w.t, 10)
	return writer
}

// switchWriter gives the TLS client other files, as a rolling update of an application does.
func (w *way) switchWriter(c client) {
	old := w.secure
	w.secure = w.startWriter(c)
	old.Stop()
}

func (w *way) checkWriters(as client) {
	cli := w.connect(as)
	defer func() { _ = cli.Close() }()
	for i, writer := range w.writers {
		r := writer.Stop()
		w.t.Logf("writer %d: %v", i, r)
		if lost := r.Lost(w.t, cli); len(r.Failed)+len(lost) > 0 {
			w.t.Errorf("writer %d: %d failed, %d lost", i, len(r.Failed), len(lost))
		}
	}
}

// keepConnecting runs a client with a certificate of the old CA. It is on a machine, since steward ignores
// rejections that it saw before the plan, and checkPhase has caused those for the test's own address.
func (w *way) keepConnecting() *machines.Process {
	return w.net.Machines[0].Exec(w.t, "sh", "-c", "cd /root; while sleep 0.3; do etcdctl endpoint health "+
		"--cacert new-ca/ca.crt --cert calico/calico.crt --key calico/calico.key --dial-timeout 1s "+
		"--command-timeout 1s --endpoints "+strings.Join(w.clientConfig(oldToNew).Endpoints, ",")+"; done")
}

// advertised returns the addresses in the member list, which must all have TLS.
func (w *way) advertised() (all []string) {
	cli := w.connect(client{"both", "old"})
	defer func() { _ = cli.Close() }()
	list, err := cli.MemberList(w.t.Context())
	must(w.t, err)
	for _, m := range list.Members {
		for _, url := range slices.Concat(m.PeerURLs, m.ClientURLs) {
			at, secure := strings.CutPrefix(url, "https://")
			if all = append(all, at); !secure {
				w.t.Fatalf("%s still advertises %s", m.Name, url)
			}
		}
	}
	return all
}

// serials returns the serial numbers that the members serve to clients and peers.
func (w *way) serials() map[string]string {
	all := map[string]string{}
	for _, at := range w.advertised() {
		conn, err := tls.Dial("tcp", at, w.clientConfig(oldOnly).TLS)
		must(w.t, err)
		all[at] = conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
		_ = conn.Close()
	}
	return all
}

// stockCommands returns commands that each print "revision" if a member serves a client. curl and openssl use
// etcd's gateway, which is a TLS client itself.
func (w *way) stockCommands(c client, m *machines.Member, wait time.Duration) [][]string {
	files := func(ca string) (args []string) {
		if c.trusts != "" {
			args = append(args, ca, c.trusts+".ca")
		}
		if c.has != "" {
			args = append(args, "--cert", c.has+".crt", "--key", c.has+".key")
		}
		return args
	}
	all := [][]string{
		append([]string{
			lab.Tool(w.t, "etcdctl"), "--endpoints", c.endpoint(m), "--dial-timeout", wait.String(),
			"--command-timeout", wait.String(), "-w", "json", "put", "/stock", "a",
		}, files("--cacert")...),
		append([]string{"curl", "-gsS", "--noproxy", "*", "-d", rangeBody, c.endpoint(m) + "/v3/kv/range"},
			files("--cacert")...),
	}
	if c == plaintext {
		return all
	}
	at := addressOf(m.Endpoint)
	return append(all, append([]string{
		"openssl", "s_client", "-quiet", "-verify_return_error", "-connect", at,
		"-verify_ip", strings.Trim(strings.TrimSuffix(at, ":2379"), "[]"),
	}, files("-CAfile")...))
}

const rangeBody = `{"key":"YQ=="}`

// checkPhase checks that every member serves exactly the accepted clients, and that those on masters work.
func (w *way) checkPhase(phase string, accepted ...client) {
	t := w.t
	t.Logf("%s: %s", time.Now().Format(time.TimeOnly), phase)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var running sync.WaitGroup
	for i, c := range allClients {
		want, wait := slices.Contains(accepted, c), time.Second // etcdctl retries until its timeout
		if want {
			wait = lab.Busy(time.Minute)
		}
		var commands [][]string
		for j, m := range w.cluster.Members { // each with another program
			all := w.stockCommands(c, m, wait)
			commands = append(commands, all[(i+j)%len(all)])
		}
		running.Go(func() {
			for _, args := range commands {
				cmd := exec.CommandContext(ctx, args[0], args[1:]...)
				cmd.Dir, cmd.Env = w.dir, []string{} // without proxies
				cmd.Stdin = strings.NewReader(fmt.Sprintf(
					"POST /v3/kv/range HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s", len(rangeBody), rangeBody))
				if out, err := cmd.CombinedOutput(); strings.Contains(string(out), `"revision"`) != want {
					t.Errorf("%s: %v: served is not %v: %v\n%s", phase, args, want, err, out)
				}
			}
		})
	}
	running.Wait()
	for _, m := range w.cluster.Members {
		if w.cluster.Opts.Flavour == machines.Kubespray {
			m.Script(t,
				"env $(grep ^ETCDCTL_ /etc/etcd.env) etcdctl --dial-timeout 1m --command-timeout 1m get a")
		}
	}
	w.awaitDaemon(accepted[0], "received")
}

// writeRate returns each client's writes per second. The full rate takes a whole processor, which only the
// soak can spare.
func writeRate() int {
	if lab.Soaking() {
		return 200
	}
	return 20
}
