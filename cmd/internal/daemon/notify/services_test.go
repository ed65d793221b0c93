package notify

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nicholas-fedor/shoutrrr/pkg/format"
	"github.com/nicholas-fedor/shoutrrr/pkg/router"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"
)

// trustedServer starts a server for example.com and loopback, whose certificate child processes trust.
func trustedServer(t *testing.T, h http.HandlerFunc) *httptest.Server {
	s := httptest.NewTLSServer(h)
	t.Cleanup(s.Close)
	file := filepath.Join(t.TempDir(), "ca.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SSL_CERT_FILE", file)
	return s
}

// strictMailSession demands TLS and a login, refuses gone@, and allows no second MAIL in a transaction. It
// returns the recipients that got a message.
func strictMailSession(conn net.Conn, secure *tls.Config, mechanism string) (delivered []string) {
	defer conn.Close()
	c := textproto.NewConn(conn)
	_, encrypted := conn.(*tls.Conn)
	var known, open bool
	var to string
	decode := func(text string) string { b, _ := base64.StdEncoding.DecodeString(text); return string(b) }
	ask := func() string { c.PrintfLine("334 Pz8="); line, _ := c.ReadLine(); return decode(line) }
	for reply := "220 ready"; c.PrintfLine("%s", reply) == nil; {
		line, err := c.ReadLine()
		verb, rest, _ := strings.Cut(line, " ")
		switch reply = "250 ok"; {
		case err != nil, verb == "QUIT":
			return delivered
		case verb == "STARTTLS":
			c.PrintfLine("220 begin")
			c, encrypted = textproto.NewConn(tls.Server(conn, secure)), true
			c.ReadLine()
			fallthrough
		case verb == "EHLO" && encrypted:
			reply = "250-mail\r\n250 AUTH " + mechanism
		case verb == "EHLO":
			reply = "250-mail\r\n250 STARTTLS"
		case verb == "AUTH" && encrypted && strings.HasPrefix(rest, mechanism):
			known = rest == "LOGIN" && ask() == "u" && ask() == secret ||
				decode(strings.TrimPrefix(rest, "PLAIN ")) == "\x00u\x00"+secret
			reply = map[bool]string{true: "235 ok", false: "535 no"}[known]
		case verb == "MAIL" && known && !open:
			open = true
		case verb == "RCPT" && !strings.Contains(rest, "gone@"):
			to = rest
		case verb == "DATA":
			c.PrintfLine("354 continue")
			c.ReadDotBytes()
			delivered, open = append(delivered, to), false
		case verb == "RSET":
			open = false
		default:
			reply = "550 no"
		}
	}
	return delivered
}

func TestStrictMailServer(t *testing.T) {
	secure := trustedServer(t, nil).TLS
	for _, c := range []struct{ mechanism, password, query, want string }{
		{"LOGIN", secret, "to=a+b@x", "[TO:<a+b@x>] <nil>"},
		{"LOGIN", secret, "to=a@x&encryption=ImplicitTLS", "[TO:<a@x>] <nil>"},
		{"LOGIN", "wrong", "to=a@x", "[] authentication failed"},
		{"PLAIN", secret, "to=gone@x,a@x,b@x", "[TO:<a@x> TO:<b@x>] delivered, except to recipient 1 of 3"},
		{"LOGIN", secret, "to=a@x,gone@x,b@x", "[TO:<a@x> TO:<b@x>] delivered, except to recipient 2 of 3"},
		{"PLAIN", secret, "to=a+b@x&to=c@x", "[TO:<a+b@x> TO:<c@x>] <nil>"},
		{"PLAIN", secret, "to=gone@x", "[] rejected by the service"},
		{"PLAIN", "wrong", "to=a@x,b@x", "[] authentication failed"},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(c.query, "Implicit") {
			l = tls.NewListener(l, secure)
		}
		delivered := make(chan []string, 1)
		go func() {
			var all []string
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				all = append(all, strictMailSession(conn, secure, c.mechanism)...)
			}
			delivered <- all
		}()
		err = Send(t.Context(), targetOf(t, fmt.Sprintf("smtp://u:%s@%s/?from=e@x&%s", c.password, l.Addr(), c.query)), "text")
		l.Close()
		if got := fmt.Sprintf("%v %v", <-delivered, err); got != c.want {
			t.Errorf("%s %s: got %s, want %s", c.mechanism, c.query, got, c.want)
		}
	}
}

// TestProxy names a host that no resolver accepts, so a service that ignores the proxy reaches nothing.
func TestProxy(t *testing.T) {
	asked := make(chan string, 10)
	t.Setenv("NO_PROXY", "none")
	t.Setenv("HTTPS_PROXY", serve(t, func(w http.ResponseWriter, r *http.Request) {
		asked <- r.Method + " " + r.Host
		w.WriteHeader(http.StatusForbidden)
	}))
	for _, url := range []string{
		"gotify://%s/Aaa.bbb.ccc.ddd", "mattermost://%s/token", "teams+https://%s/workflows/1", "ntfy://%s/a",
		"ntfy://%s/a?disabletlsverification=yes",
	} {
		err := Send(t.Context(), targetOf(t, fmt.Sprintf(url, "nowhere..invalid")), "text")
		if len(asked) != 1 || <-asked != "CONNECT nowhere..invalid:443" {
			t.Errorf("%s has not asked the proxy: %v", url, err)
		}
	}
}

func TestChatServices(t *testing.T) {
	got := make(chan string, 1)
	s := trustedServer(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got <- r.Header.Get("X-Gotify-Key") + r.RequestURI + " " + strings.Join(strings.Fields(string(body)), "")
		io.WriteString(w, "{}")
	})
	const workflow = "/workflows/1/triggers/manual/paths/invoke?sp=%2Ftriggers&sig=a-b"
	for url, want := range map[string]string{
		"gotify://HOST/Aaa.bbb.ccc.ddd": `Aaa.bbb.ccc.ddd/message {"message":"a*b"`,
		"mattermost://HOST/token":       `/hooks/token {"text":"a*b"`,
		"teams+https://HOST" + workflow: workflow + ` {"type":"message","attachments":[{"contentType":"application/vnd.microsoft.card.adaptive","content":{"type":"AdaptiveCard","version":"1.2","body":[{"type":"RichTextBlock","inlines":[{"type":"TextRun","text":"a*b"}]}]}}]}`,
	} {
		if err := Send(t.Context(), targetOf(t, strings.Replace(url, "HOST", s.Listener.Addr().String(), 1)), "a*b"); err != nil {
			t.Fatalf("%s: %v", url, err)
		}
		if request := <-got; !strings.HasPrefix(request, want) {
			t.Errorf("%s: got %s", url, request)
		}
	}
}

// TestEveryServiceIsGuarded fails if a release of shoutrrr brings a service whose requests escape the guard.
func TestEveryServiceIsGuarded(t *testing.T) {
	var services router.ServiceRouter
	for _, scheme := range services.ListServices() {
		service, err := services.NewService(scheme)
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := service.(types.ContextSender); !ok && scheme != "logger" {
			t.Errorf("%s takes no context", scheme)
		}
		_, isGuarded := service.(types.HTTPClientSetter)
		if usesHTTP := !slices.Contains([]string{"logger", "mqtt", "mqtts", "xmpp", "xmpps"}, scheme); isGuarded != usesHTTP {
			t.Errorf("%s takes an HTTP client: %t", scheme, isGuarded)
		} else if isGuarded {
			format.GetServiceConfig(service) // panics for a service without one
		}
	}
}

func TestSkipTLSVerify(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()
	for url, want := range map[string]string{
		"ntfy://%s/a":                                        "server certificate not trusted",
		"ntfy://%s/a?disabletlsverification=yes":             "<nil>",
		"gotify://%s/Aaa.bbb.ccc.ddd?insecureskipverify=yes": "<nil>",
		"mattermost://%s/token?skiptlsverify=yes":            "<nil>",
	} {
		if got := fmt.Sprint(Send(t.Context(), targetOf(t, fmt.Sprintf(url, s.Listener.Addr())), "text")); got != want {
			t.Errorf("%s: got %s, want %s", url, got, want)
		}
	}
}
