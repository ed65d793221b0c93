package clients

import (
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/host"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func observe(t *testing.T, addr string) *Observer {
	t.Helper()
	lab.NeedRoot(t)
	o := Observe(&host.Machine{Root: "/"}, []int{int(netip.MustParseAddrPort(addr).Port())})
	t.Cleanup(o.Close)
	return o
}

// sink listens, and discards what it receives.
func sink(t *testing.T, ip string) string {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				_, _ = io.Copy(io.Discard, c)
				_ = c.Close()
			}()
		}
	}()
	return l.Addr().String()
}

func send(t *testing.T, addr, text string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	_, err = io.WriteString(c, text)
	must(t, err)
	return c
}

// expect waits until the clients are as wanted: their protocols, whether they are open, and their processes.
func expect(t *testing.T, o *Observer, since time.Time, want map[net.Conn]string) {
	t.Helper()
	lab.Eventually(t, time.Minute, "the clients", func() error {
		all, err := o.Clients(since)
		must(t, err)
		for conn, text := range want {
			got := ""
			for _, c := range all {
				if c.Addr.String() == conn.LocalAddr().String() {
					got = fmt.Sprint(c.Protocol, " ", c.Open && c.PID == os.Getpid())
				}
			}
			if got != text {
				return fmt.Errorf("%s is %q, want %q: %+v", conn.LocalAddr(), got, text, all)
			}
		}
		return nil
	})
}

func TestObserve(t *testing.T) {
	for _, ip := range []string{"127.0.0.1", "::1"} {
		t.Run(ip, func(t *testing.T) {
			addr := sink(t, ip)
			idle, oldCheck := send(t, addr, "PRI * HTTP/2.0"), send(t, addr, "")
			began, o := time.Now(), observe(t, addr)
			check, plain, secure := send(t, addr, ""), send(t, addr, "PR"), send(t, addr, "\x16\x03\x01")
			brief, briefCheck := send(t, addr, "GET / HTTP/1.0\r\n\r\n"), send(t, addr, "")
			must(t, brief.Close())
			must(t, briefCheck.Close())
			_, err := io.WriteString(secure, "PRI * HTTP/2.0")
			must(t, err)
			expect(t, o, began, map[net.Conn]string{
				idle: "unknown true", plain: "plaintext true", secure: "TLS true", brief: "plaintext false",
				oldCheck: "", check: "", briefCheck: "",
			})
			expect(t, o, time.Now(), map[net.Conn]string{plain: "plaintext true", brief: ""})

			o.Close() // as without the privilege
			expect(t, o, began, map[net.Conn]string{send(t, addr, "PRI * HTTP/2.0"): "unknown true"})
			all, err := procSockets("/proc/self")
			if !slices.ContainsFunc(all, func(s socket) bool { return s.remote.String() == addr }) {
				t.Errorf("/proc has no connection to %s: %v", addr, err)
			}
		})
	}
}

// TestListingMissesClient connects while the kernel lists its sockets, so that only the server's end is seen.
func TestListingMissesClient(t *testing.T) {
	conn := send(t, sink(t, "127.0.0.1"), "GET /")
	client := netip.MustParseAddrPort(conn.LocalAddr().String())
	o := &Observer{machine: &host.Machine{Root: "/"}, flows: map[flowKey]*flow{}}
	f := o.flowOf(flowKey{client, netip.MustParseAddrPort(conn.RemoteAddr().String()).Port()})
	f.Open = true
	all, err := ownSockets()
	must(t, err)
	isClient := func(s socket) bool { return s.local == client }
	o.searchProcesses(slices.DeleteFunc(slices.Clone(all), isClient), true)
	o.searchProcesses(all, true)
	if f.PID != os.Getpid() {
		t.Errorf("the client is process %d, want %d", f.PID, os.Getpid())
	}
}

// TestOtherNamespace names a process whose network is its own, like that of a pod.
func TestOtherNamespace(t *testing.T) {
	lab.System(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{})
	addr, m := sink(t, n.HostIP), n.Machines[0]
	o := observe(t, addr)
	m.Exec(t, "bash", "-c", "exec >/dev/tcp/"+strings.Replace(addr, ":", "/", 1)+"; echo GET /; sleep 1h")
	lab.Eventually(t, time.Minute, "the client", func() error {
		all, err := o.Clients(time.Now())
		if len(all) != 1 || all[0].Addr.Addr().String() != m.IP || all[0].Protocol != Plaintext ||
			all[0].Process != "bash" && all[0].Process != "sleep" {
			return fmt.Errorf("%+v", all)
		}
		return err
	})
}

// TestFilter checks that the kernel copies neither data nor the packets of known connections.
func TestFilter(t *testing.T) {
	addr := sink(t, "127.0.0.1")
	c, err := openCapture(observe(t, addr).ports)
	must(t, err)
	defer func() { _ = unix.Close(c.fd) }()
	must(t, c.followPorts(make([]uint16, 10*maxFollowed)))
	send(t, sink(t, "127.0.0.1"), "GET /other/port")
	send(t, addr, "a secret value")
	send(t, addr, "POST /v3/secret")
	lab.Eventually(t, time.Minute, "the request", func() error {
		err := io.EOF
		c.readQueued(func(s segment) {
			if string(s.head) == "POST /v3/" && s.size == 15 {
				err = nil
			} else if !s.syn {
				t.Errorf("captured %q", s.head)
			}
		})
		return err
	})
}

// TestCiphertext starts in the middle of records, with bytes that resemble plaintext far more than by chance.
func TestCiphertext(t *testing.T) {
	r := rand.New(rand.NewPCG(lab.Seed(t), 0))
	f, head := flow{Client: Client{Protocol: Unknown}}, make([]byte, peek)
	for i := range uint32(30_000) {
		for j := range head {
			head[j] = byte(r.Uint32())
		}
		copy(head, []string{"\x00\x00\x10\x01\x04\x00", "GET ", "\x00\x00\x10\x00\x01\x00", "PRI"}[i%4])
		for range enoughFrames { // retransmissions
			f.learnProtocol(segment{seq: i * 1448, size: 1448, head: head})
		}
		if f.Protocol != Unknown {
			t.Fatalf("%q was taken for %s", head, f.Protocol)
		}
	}
}

func TestClosedAreBounded(t *testing.T) {
	o := &Observer{flows: map[flowKey]*flow{}, closed: map[closedKey]*flow{}}
	for pid := range 3 * maxClosed {
		f := o.flowOf(flowKey{})
		f.PID, f.spoke, f.seen = pid, true, time.Unix(int64(pid), 0)
		o.retireFlow(flowKey{})
		if len(o.closed) > maxClosed || o.closed[closedKey{protocol: Unknown, pid: pid}] == nil {
			t.Fatalf("%d clients are remembered after %d", len(o.closed), pid)
		}
	}
}

func FuzzSegment(f *testing.F) {
	f.Add([]byte("\x45\x00\x00\x31" + strings.Repeat("\x50", 45)))
	f.Fuzz(func(_ *testing.T, b []byte) {
		if s, ok := parseSegment(b); ok && len(s.head) > 0 {
			(&flow{Client: Client{Protocol: Unknown}}).learnProtocol(s)
		}
	})
}

func TestDescribe(t *testing.T) {
	a := netip.MustParseAddrPort("10.0.0.1:1")
	pod := Client{Addr: a, Open: true, PID: 7, Process: "coredns", Pod: "dns/a"}
	got := Describe([]Client{pod, {Addr: a}, pod, {Addr: a, Open: true, PID: 8, Process: "etcdctl"}})
	if want := []string{
		"10.0.0.1 (seen recently)", "10.0.0.1 (coredns, pod dns/a, 2 connections)",
		"10.0.0.1 (etcdctl, process 8, 1 connection)",
	}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// mixedEtcd starts an etcd that serves http and mutual TLS on one port.
func mixedEtcd(t *testing.T, version string, ca *lab.CA, pair lab.Pair) (m *host.Machine, addr string) {
	t.Helper()
	addr = lab.FreeAddr(t)
	h := dirhost.New(t, "m1", lab.Tool(t, "etcd-"+version), fmt.Sprintf(`ETCD_DATA_DIR=/data
ETCD_LISTEN_CLIENT_URLS=http://%[1]s,https://%[1]s
ETCD_ADVERTISE_CLIENT_URLS=http://%[1]s
ETCD_LISTEN_PEER_URLS=http://%[2]s
ETCD_TRUSTED_CA_FILE=/ca
ETCD_CERT_FILE=/cert
ETCD_KEY_FILE=/key
`, addr, lab.FreeAddr(t)))
	for name, from := range map[string]string{"ca": ca.File, "cert": pair.Cert, "key": pair.Key} {
		text, err := os.ReadFile(from)
		must(t, err)
		fixture.Put(t, h.Root, name, string(text))
	}
	c := h.Control()
	must(t, c.Relaunch(t.Context(), &c.Machine.Etcds[0], t.Logf, nil))
	return c.Machine, addr
}

// TestRealEtcd tells stock clients apart that connected before the observation began.
func TestRealEtcd(t *testing.T) {
	lab.SkipShort(t)
	for _, version := range []string{"3.5", "3.6", "3.7"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			ca := lab.NewCA(t)
			pair := ca.Issue(t, "etcd", time.Now().Add(lab.Valid))
			m, addr := mixedEtcd(t, version, ca, pair)
			cli, err := clientv3.New(clientv3.Config{
				Endpoints: []string{"https://" + addr}, TLS: lab.ClientTLS(t, ca, pair), Logger: zap.NewNop(),
			})
			must(t, err)
			defer func() { _ = cli.Close() }()
			put := func() error {
				_, err := cli.Put(t.Context(), "a", "seen")
				return err
			}
			watch := exec.Command(lab.Tool(t, "etcdctl"), "--endpoints=http://"+addr, "--dial-timeout=1m",
				"watch", "a")
			lab.Eventually(t, time.Minute, "etcd", put)
			lab.Start(t, "etcdctl", watch)
			for range 2 { // the second observer has seen no connection begin
				o := observe(t, addr)
				lab.Eventually(t, time.Minute, "both protocols", func() error {
					all, err := o.Clients(time.Now())
					got := map[int]Protocol{}
					for _, c := range all {
						got[c.PID] = c.Protocol
					}
					if got[os.Getpid()] == TLS && got[watch.Process.Pid] == Plaintext {
						return err
					}
					_ = put()
					return fmt.Errorf("%+v", all)
				})
			}
			checkRejected(t, m, addr, lab.ClientTLS(t, ca, pair))
		})
	}
}

func checkRejected(t *testing.T, m *host.Machine, addr string, cfg *tls.Config) {
	t.Helper()
	began := time.Now().Add(-time.Millisecond)
	must(t, send(t, addr, "").Close())
	cfg.Certificates, cfg.GetClientCertificate = nil, nil
	for range 2 {
		c, err := tls.Dial("tcp", addr, cfg)
		must(t, err)
		_, _ = io.ReadAll(c)
		_ = c.Close()
	}
	lab.Eventually(t, time.Minute, "the rejections", func() error {
		all, err := Rejected(t.Context(), m, &m.Etcds[0], began)
		must(t, err)
		if fmt.Sprint(all) != "[127.0.0.1: tls: client didn't provide a certificate (2 times)]" {
			return fmt.Errorf("%v", all)
		}
		return nil
	})
	if all, err := Rejected(t.Context(), m, &m.Etcds[0], time.Now()); len(all) > 0 || err != nil {
		t.Errorf("later rejections: %v, %v", all, err)
	}
	began = time.Now()
	out, _ := exec.Command("curl", "-sS", "--noproxy", "*", "https://"+addr).CombinedOutput()
	lab.Eventually(t, time.Minute, "a client that does not trust the CA", func() error {
		all, err := Rejected(t.Context(), m, &m.Etcds[0], began)
		if len(all) != 1 || !all[0].OverCertificate() {
			return fmt.Errorf("%v after %s", all, out)
		}
		return err
	})
}
