package check

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

const patience = time.Minute

// An oracle is a real etcd on a machine that is a directory. Its client port also serves plaintext, so that
// it can be asked whatever its certificates are.
type oracle struct {
	t                     *testing.T
	root                  string
	client, peer, metrics string // host:port
	flags                 []string
	// neighbour stands at the peer URL of a learner, which etcd dials again and again.
	neighbour net.Listener
	dialed    chan net.Conn
}

func newOracle(t *testing.T, more ...string) *oracle {
	o := &oracle{
		t: t, root: t.TempDir(), client: lab.FreeAddr(t), peer: lab.FreeAddr(t), metrics: lab.FreeAddr(t),
		dialed: make(chan net.Conn), neighbour: forge.Must(net.Listen("tcp", "127.0.0.1:0")),
	}
	t.Cleanup(func() { _ = o.neighbour.Close() })
	go func() {
		for conn, err := o.neighbour.Accept(); err == nil; conn, err = o.neighbour.Accept() {
			select {
			case o.dialed <- conn:
			default:
				_ = conn.Close()
			}
		}
	}()
	o.flags = append(strings.Fields(fmt.Sprintf(`--name=m1 --data-dir=/data --unsafe-no-fsync --log-level=error
		--heartbeat-interval=10 --election-timeout=50 --listen-metrics-urls=https://%[3]s
		--listen-client-urls=https://%[1]s,http://%[1]s --advertise-client-urls=https://%[1]s
		--listen-peer-urls=https://%[2]s --initial-advertise-peer-urls=https://%[2]s
		--initial-cluster=m1=https://%[2]s
		--cert-file=/server.crt --key-file=/server.key --trusted-ca-file=/ca.crt
		--peer-cert-file=/peer.crt --peer-key-file=/peer.key --peer-trusted-ca-file=/peer-ca.crt`,
		o.client, o.peer, o.metrics)), more...)
	o.put(map[string]string{
		"etc/systemd/system/etcd.service": "[Service]\nEnvironment=ETCDCTL_CERT=/admin.crt " +
			"ETCDCTL_KEY=/admin.key ETCDCTL_ENDPOINTS=https://" + o.client +
			"\nExecStart=/usr/bin/etcd " + strings.Join(o.flags, " "),
		"etc/systemd/system/kube-apiserver.service": "[Service]\nExecStart=/usr/bin/kube-apiserver " +
			"--etcd-cafile=/api-ca.crt --etcd-certfile=/api.crt --etcd-keyfile=/api.key " +
			"--etcd-servers=https://" + o.client,
	})
	return o
}

func (o *oracle) put(files map[string]string) {
	for name, text := range files {
		fixture.Put(o.t, o.root, name, text)
	}
}

// starts reports whether etcd starts and stays.
func (o *oracle) starts(version string) (up bool) {
	cmd := exec.Command(lab.Tool(o.t, "etcd-"+version))
	for _, flag := range o.flags {
		cmd.Args = append(cmd.Args, strings.Replace(flag, "=/", "="+o.root+"/", 1))
	}
	p := lab.Start(o.t, "etcd", cmd)
	o.t.Cleanup(p.Kill)
	lab.Eventually(o.t, patience, "etcd serves or exits", func() error {
		select {
		case <-p.Done():
			return nil
		default:
		}
		conn := forge.Must(probe.EndpointAccess{}.Dial(probe.Endpoint{Addr: o.client}))
		defer func() { _ = conn.Close() }()
		ctx, cancel := context.WithTimeout(o.t.Context(), patience)
		defer cancel()
		_, err := pb.NewClusterClient(conn).MemberAdd(ctx, &pb.MemberAddRequest{
			PeerURLs: []string{"https://" + o.neighbour.Addr().String()}, IsLearner: true,
		})
		if err != nil && !strings.Contains(err.Error(), "already exists") {
			return err
		}
		// The metrics port opens last, and etcd reads its files once more for it.
		if _, err = ask(http.MethodGet, "http://"+o.metrics, nil); errors.Is(err, errNoAnswer) {
			return err
		}
		up = true
		return nil
	})
	return up
}

var errNoAnswer = errors.New("no answer")

// ask reports whether a request gets status 200 on a new connection. The error is for no verdict at all.
func ask(method, url string, conf *tls.Config) (bool, error) {
	c := http.Client{
		Timeout:   patience,
		Transport: &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true},
	}
	res, err := c.Do(forge.Must(http.NewRequest(method, url, strings.NewReader(`{"key":"AA=="}`))))
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" ||
		errors.Is(err, context.DeadlineExceeded) {
		return false, errors.Join(errNoAnswer, err)
	}
	return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK, nil
}

func (o *oracle) mustAsk(method, url string, conf *tls.Config) bool {
	ok, err := ask(method, url, conf)
	if err != nil {
		o.t.Fatal(err)
	}
	return ok
}

// accepts reports whether a listener of etcd serves a client with a pair.
func (o *oracle) accepts(addr string, files map[string]string, name string) bool {
	pair, err := tls.X509KeyPair([]byte(files[name+".crt"]), []byte(files[name+".key"]))
	return err == nil && o.mustAsk(http.MethodGet, "https://"+addr+"/version", &tls.Config{
		InsecureSkipVerify: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &pair, nil
		},
	})
}

// isTrusted reports whether etcd's client library trusts a listener. With TLS 1.3, the client's handshake
// ends before the server misses a certificate.
func (o *oracle) isTrusted(addr string) bool {
	conf, err := transport.TLSInfo{TrustedCAFile: o.root + "/api-ca.crt"}.ClientConfig()
	if err != nil {
		return false
	}
	conn, err := tls.Dial("tcp", addr, conf)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// trustsPeer reports whether etcd completes a handshake with a member that serves the peer pair.
func (o *oracle) trustsPeer(files map[string]string) bool {
	pair, err := tls.X509KeyPair([]byte(files["peer.crt"]), []byte(files["peer.key"]))
	if err != nil {
		return false
	}
	for limit := time.After(patience); ; {
		select {
		case <-limit:
			o.t.Fatalf("etcd gave no verdict on its peer: %v", err)
		case conn := <-o.dialed:
			err = tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{pair}}).Handshake()
			_ = conn.Close()
			if err == nil || strings.Contains(err.Error(), "tls: ") { // not a connection that etcd gave up
				return err == nil
			}
		}
	}
}
