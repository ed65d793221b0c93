package cli

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/pki"
)

const pagesToken = "0123456789abcdef"

// renewingMaster is a master whose certificates are due. Its stewardd listens on all addresses, with TLS.
type renewingMaster struct {
	*fleet
	m      *machines.Member
	config string // without clusters
}

func newRenewingMaster(t *testing.T, flavour machines.Flavour) *renewingMaster {
	f := newFleet(t, 1, 1, machines.EtcdOptions{Flavour: flavour})
	r := &renewingMaster{fleet: f, m: f.c.Members[0]}
	for _, p := range []lab.Pair{r.m.Files.Server, r.m.Files.Peer, r.m.Files.Client} {
		r.putPair(p, f.c.CA, 12*time.Hour) // of 60
	}
	const credential = "/etc/steward/credentials/listen-"
	r.putPair(lab.Pair{Cert: credential + "cert", Key: credential + "key"}, f.c.CA, lab.Valid)
	r.m.WriteFile(t, credential+"token", pagesToken, 0o600, "")
	r.config = r.m.ReadFile(t, "/etc/steward/steward.yaml") + "listen: 0.0.0.0:7379\n"
	return r
}

func (r *renewingMaster) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// putPair keeps the owner of existing files.
func (r *renewingMaster) putPair(to lab.Pair, ca *lab.CA, left time.Duration) {
	p := ca.IssueFor(r.t, "renewable", time.Now().Add(left), r.m.IP)
	for path, from := range map[string]string{to.Cert: p.Cert, to.Key: p.Key} {
		text, err := os.ReadFile(from)
		r.must(err)
		r.must(os.WriteFile(r.m.Root+path, text, 0o600))
	}
}

func (r *renewingMaster) enableRenewal(fields string) {
	r.m.WriteFile(r.t, "/etc/steward/steward.yaml",
		r.config+"clusters: [{renew: {enabled: true"+fields+"}}]\n",
		0o640, "")
	r.m.Must(r.t, "chgrp", "steward", "/etc/steward/steward.yaml")
}

// keepsFiles runs the command, which must print a text and leave the pairs unchanged.
func (r *renewingMaster) keepsFiles(code int, want string, args ...string) {
	r.t.Helper()
	files := r.m.Files
	sum := []string{"sha256sum", files.Server.Cert, files.Server.Key, files.Peer.Cert, files.Client.Cert}
	before := r.m.Must(r.t, sum...)
	r.awaitSaying(want, func() string { // on a busy machine, a survey can time out
		got := r.m.Run(r.t.Context(), append([]string{"steward", "tls", "renew"}, args...)...)
		out := strings.Join(strings.Fields(got.Stdout+got.Stderr), " ")
		if r.m.Must(r.t, sum...) != before || strings.Contains(out, want) && got.Code != code {
			r.t.Fatalf("want unchanged files and exit code %d, got %d: %s", code, got.Code, out)
		}
		return out
	})
}

func (r *renewingMaster) awaitSaying(want string, text func() string) {
	r.t.Helper()
	lab.Eventually(r.t, time.Minute, want, func() error {
		if got := text(); !strings.Contains(got, want) {
			return fmt.Errorf("got %.2000s", got)
		}
		return nil
	})
}

// awaitScrape reads the metrics from another host.
func (r *renewingMaster) awaitScrape(token, want string) {
	r.t.Helper()
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: lab.ClientTLS(r.t, r.c.CA, lab.Pair{}),
	}}
	req, err := http.NewRequestWithContext(r.t.Context(), http.MethodGet,
		"https://"+r.m.IP+":7379/metrics", nil)
	r.must(err)
	req.Header.Set("Authorization", "Bearer "+token)
	r.awaitSaying(want, func() string {
		resp, err := client.Do(req)
		if err != nil {
			return err.Error()
		}
		defer func() { _ = resp.Body.Close() }()
		body, _ := io.ReadAll(resp.Body)
		return string(body)
	})
}

// renewsByTimer shortens the timer, and waits until the same etcd process serves certificates of a validity.
func (r *renewingMaster) renewsByTimer(validity time.Duration) {
	t, files := r.t, r.m.Files
	state := "pidof etcd; stat -L -c '%U %a' " + files.Server.Key + " " + files.Client.Key
	before := r.m.Script(t, state)
	r.m.WriteFile(t, "/etc/systemd/system/steward-renew.timer.d/test.conf",
		"[Timer]\nOnActiveSec=1ms\nOnUnitInactiveSec=5s\nRandomizedDelaySec=0\nAccuracySec=1ms\n", 0o644, "")
	r.m.Script(t, "systemctl daemon-reload; systemctl restart steward-renew.timer")
	r.awaitSaying("renewed, and verified", func() string { return r.m.Journal(t, "steward-renew.service") })
	r.m.Script(t, "rm -r /etc/systemd/system/steward-renew.timer.d; systemctl daemon-reload")
	own, err := tls.LoadX509KeyPair(r.m.Root+files.Client.Cert, r.m.Root+files.Client.Key)
	r.must(err)
	ends := []time.Time{own.Leaf.NotAfter}
	for _, url := range []string{r.m.Endpoint, r.m.PeerURL} {
		conn, err := tls.Dial("tcp", strings.TrimPrefix(url, "https://"), lab.ClientTLS(t, r.c.CA, r.c.Pair))
		r.must(err)
		ends = append(ends, conn.ConnectionState().PeerCertificates[0].NotAfter)
		_ = conn.Close()
	}
	for _, end := range ends {
		if (time.Until(end) - validity).Abs() > time.Hour {
			t.Errorf("the certificates of client, server and peer expire at %v", ends)
		}
	}
	r.awaitSaying(r.m.ReadFile(t, files.Client.Cert), func() string {
		return r.m.Run(t.Context(), "cat", "/run/credentials/stewardd.service/etcd-cert").Stdout
	})
	if after := r.m.Script(t, state); after != before {
		t.Errorf("etcd's PID and the keys' owners are %q, were %q", after, before)
	}
}

// leaveDays replaces all pairs with one that is due.
func (r *renewingMaster) leaveDays(days time.Duration) {
	ca, err := pki.LoadCA(r.c.CA.File, pki.KeyOptions{Key: "-", Stdin: strings.NewReader(r.c.CA.KeyPEM(r.t))})
	r.must(err)
	c := forge.New("renewable", &forge.Cert{Certificate: ca.Cert, Key: ca.Key},
		forge.For(r.m.IP, "127.0.0.1"), forge.Days(-100, days))
	for _, p := range []lab.Pair{r.m.Files.Server, r.m.Files.Peer, r.m.Files.Client} {
		r.must(os.WriteFile(r.m.Root+p.Cert, []byte(c.PEM()), 0o600))
		r.must(os.WriteFile(r.m.Root+p.Key, []byte(c.KeyPEM()), 0o600))
	}
}

// completesInterrupted leaves the traces of a renewal that was killed after its swap.
func (r *renewingMaster) completesInterrupted() {
	dir, name := path.Split(r.m.Files.Client.Cert)
	work, pid := dir+"."+name+".steward-swap", r.m.Property(r.t, "stewardd", "MainPID")
	r.m.Script(r.t, "mkdir -m 0711 "+work+"; touch "+dir+name+"; steward tls renew; test ! -e "+work)
	if r.m.Property(r.t, "stewardd", "MainPID") == pid {
		r.t.Error("stewardd is older than its certificate")
	}
}

func (r *renewingMaster) waitsForPlan() {
	ctx := r.t.Context()
	st, err := store.Open(ctx, r.s3.StoreConfig())
	r.must(err)
	rp, err := repo.Open(ctx, st, "main")
	r.must(err)
	p, err := plan.New(plan.Plan{
		Kind: "tls-rotate-leaf", Title: "rotate", Cluster: "1", Made: time.Now(), MadeBy: "test",
		Steps: []plan.Step{{Name: "swap", Party: "m1", Action: "swap", Text: "swap"}},
	})
	r.must(err)
	state := r.t.TempDir() + "/state"
	all := planstore.Open(rp, state, r.t.Logf)
	runner, err := all.Runner(ctx, p, nil)
	r.must(err)
	r.must(runner.Open(ctx, p))
	r.leaveDays(20)
	r.keepsFiles(4, "while plan "+p.ID+" is open")

	// Shortly before the expiry, only a plan that this machine has joined counts.
	r.leaveDays(10)
	r.keepsFiles(4, "clocks cannot be compared", "--endpoints", "https://127.0.0.1:1")
	r.must(os.CopyFS(r.m.Root+defaultState, os.DirFS(state)))
	r.m.Must(r.t, "chmod", "-R", "go=", defaultState)
	r.keepsFiles(4, "while plan "+p.ID+" is open")
	r.must(all.Close(ctx, p.ID, "tested"))
}

// waitsForClocks adds an endpoint that is a day ahead. Machines share the clock of their kernel.
func (r *renewingMaster) waitsForClocks() {
	p := r.c.CA.IssueFor(r.t, "ahead", time.Now().Add(lab.Valid), r.n.HostIP)
	pair, err := tls.LoadX509KeyPair(p.Cert, p.Key)
	r.must(err)
	l, err := net.Listen("tcp", r.n.HostIP+":0")
	r.must(err)
	ahead := &httptest.Server{Listener: l, TLS: &tls.Config{Certificates: []tls.Certificate{pair}}}
	ahead.Config = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", time.Now().Add(24*time.Hour).UTC().Format(http.TimeFormat))
	})}
	ahead.StartTLS()
	defer ahead.Close()
	r.keepsFiles(4, "clocks differ by more than a minute", "--endpoints", r.m.Endpoint+","+ahead.URL)
}

// TestMachinesRenewKubeadm renews with the defaults, and reads the results from an unprivileged stewardd.
func TestMachinesRenewKubeadm(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRenewingMaster(t, machines.StaticPod)
	r.keepsFiles(0, "automatic renewal is off")
	r.enableRenewal("")
	r.keepsFiles(4, "key of etcd's CA not found")
	r.m.Script(t, "systemctl start stewardd; systemctl is-active steward-renew.timer")
	r.awaitScrape("wrong", "bearer token or client certificate is required")
	r.awaitScrape(pagesToken, `steward_renewal_ok{cluster="main"} 0`)
	r.awaitSaying("key of etcd's CA not found", func() string { // another store: only the daemon knows
		return r.m.Run(t.Context(), "steward", "health", "--store=/mnt", "-o", "json").Stdout
	})
	r.m.WriteFile(t, "/etc/kubernetes/pki/etcd/ca.key", r.c.CA.KeyPEM(t), 0o600, "")
	r.renewsByTimer(365 * 24 * time.Hour)
	r.keepsFiles(0, "no certificate is due")
	r.awaitScrape(pagesToken, `steward_renewal_ok{cluster="main"} 1`)
}

// TestMachinesRenewRefused provokes refusals and a rollback, and then renews for an etcd with its own user.
func TestMachinesRenewRefused(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRenewingMaster(t, machines.Kubespray)
	r.m.WriteFile(t, "/root/ca.key", r.c.CA.KeyPEM(t), 0o600, "")
	r.enableRenewal(", ca: " + r.m.Files.CA + ", ca_key: /root/ca.key, validity: 90d")
	r.waitsForPlan()
	r.waitsForClocks()

	// The running etcd sees a copy of its directory, and so never serves the new files.
	const asEtcd = "nsenter -m -t $(pidof etcd) "
	r.m.WriteFile(t, "/etc/systemd/system/etcd.service.d/test.conf", "[Service]\nPrivateMounts=yes\n",
		0o644, "")
	r.m.Script(t, "systemctl daemon-reload; systemctl restart etcd; cp -a /etc/ssl/etcd /opt/copy\n"+
		asEtcd+"mount --bind /opt/copy /etc/ssl/etcd")
	r.keepsFiles(1, "renewal rolled back")
	r.m.Script(t, asEtcd+"umount -l /etc/ssl/etcd")
	r.m.Script(t, `cd /etc/systemd/system; mkdir -p stewardd.service.d
		sed s/HOSTNAME/m1/ /usr/local/share/doc/etcd-steward/10-kubespray.conf > stewardd.service.d/10.conf
		systemctl daemon-reload; systemctl start stewardd`)
	r.renewsByTimer(90 * 24 * time.Hour)
	r.completesInterrupted()
	if !strings.Contains(r.m.Property(t, "steward-renew", "CapabilityBoundingSet"), "cap_lease") {
		t.Error("the unit cannot delay the readers of etcd's files")
	}

	r.putPair(r.m.Files.Client, lab.NewCA(t), time.Hour)
	r.keepsFiles(4, "has not issued it")
	r.putPair(lab.Pair{Cert: r.m.Files.Client.Cert, Key: "/root/elsewhere.key"}, r.c.CA, time.Hour)
	r.keepsFiles(4, "does not match")
}
