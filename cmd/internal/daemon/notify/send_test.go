package notify

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const secret = "s3cr3t-t0ken"

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == ChildCommand {
		if Child(os.Stdin, os.Stdout) != nil {
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// serve returns the address of a server.
func serve(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func targetOf(t *testing.T, url string) Target {
	t.Helper()
	all, err := ParseTargets(url)
	if err != nil {
		t.Fatal(err)
	}
	return all[0]
}

func TestSend(t *testing.T) {
	for _, url := range []string{"generic+http://%s/" + secret, "ntfy://%s/" + secret + "?scheme=http"} {
		got := make(chan string, 1)
		addr := serve(t, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			got <- r.Method + " " + r.URL.Path + " " + string(body)
			io.WriteString(w, "{}")
		})
		if err := Send(t.Context(), targetOf(t, fmt.Sprintf(url, addr)), "one\ntwo"); err != nil {
			t.Fatalf("%s: %v", url, err)
		}
		if request := <-got; request != "POST /"+secret+" one\ntwo" {
			t.Errorf("%s: got %q", url, request)
		}
	}
}

func TestSendMail(t *testing.T) {
	text := mailed(t, "", lost+"\n\ndetails")
	if !strings.Contains(text, "Subject: "+lost) || !strings.Contains(text, "details") {
		t.Errorf("got %q", text)
	}
	_, html, _ := strings.Cut(mailed(t, "&usehtml=yes", "details <b>"), "text/html")
	if !strings.Contains(html, "details &lt;b&gt;</pre>") {
		t.Errorf("the HTML part is %q", html)
	}
}

// mailed returns a message as a server receives it, from a URL that ends with some options.
func mailed(t *testing.T, options, message string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	got := make(chan []byte, 1)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		c := textproto.NewConn(conn)
		defer c.Close()
		for reply := "220 ready"; c.PrintfLine("%s", reply) == nil; {
			line, err := c.ReadLine()
			switch reply = "250 ok"; {
			case err != nil:
				return
			case line == "QUIT":
				reply = "221 bye"
			case line == "DATA":
				c.PrintfLine("354 continue")
				body, _ := c.ReadDotBytes()
				got <- body
			}
		}
	}()
	url := fmt.Sprintf("smtp://%s/?from=etcd@example.org&to=ops@example.org%s", l.Addr(), options)
	if err := Send(t.Context(), targetOf(t, url), message); err != nil {
		t.Fatal(err)
	}
	return string(<-got)
}

// TestBadServers checks that each failure has an explanation, and nothing of the URL or the response.
func TestBadServers(t *testing.T) {
	elsewhere := serve(t, func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") })
	untrusted := httptest.NewUnstartedServer(nil)
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	for _, c := range []struct{ scheme, addr, want string }{
		{"http", "127.0.0.1:1", "connection refused"},
		{"https", untrusted.Listener.Addr().String(), "server certificate not trusted"},
		{"http", serve(t, func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "http://"+elsewhere+"/"+secret, http.StatusFound)
		}), "HTTP status 302: redirects are not followed"},
		{"http", serve(t, func(w http.ResponseWriter, r *http.Request) {
			http.Error(w, r.URL.Path, http.StatusForbidden)
		}), "HTTP status 403 Forbidden"},
		{"http", serve(t, func(http.ResponseWriter, *http.Request) {
			panic(http.ErrAbortHandler)
		}), "connection closed by the server"},
	} {
		url := c.scheme + "://" + c.addr + "/" + secret
		for name, err := range map[string]error{
			"generic": Send(t.Context(), targetOf(t, "generic+"+url), "text"),
			"ntfy":    Send(t.Context(), targetOf(t, "ntfy://"+c.addr+"/"+secret+"?scheme="+c.scheme), "text"),
			"ping":    Switch{url: url, limit: time.Minute}.Ping(t.Context()),
		} {
			if err == nil || err.Error() != c.want {
				t.Errorf("%s: got %v, want %s", name, err, c.want)
			}
		}
	}
}

// TestServerHangs checks that the end of the context ends the call and its connection.
func TestServerHangs(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	closed := make(chan struct{})
	addr := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		io.ReadAll(r.Body)
		cancel()
		<-r.Context().Done()
		close(closed)
	})
	err := Send(ctx, targetOf(t, "generic+http://"+addr+"/"+secret), "text")
	if err == nil || err.Error() != "interrupted" {
		t.Fatalf("got %v", err)
	}
	<-closed

	addr = serve(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	err = Switch{url: "http://" + addr + "/" + secret, limit: 50 * time.Millisecond}.Ping(t.Context())
	if err == nil || err.Error() != "no response in time" {
		t.Errorf("ping: got %v", err)
	}
}

func TestEndlessResponse(t *testing.T) {
	addr := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		for err := error(nil); err == nil; {
			_, err = w.Write(make([]byte, 64<<10))
		}
	})
	if err := Send(t.Context(), targetOf(t, "generic+http://"+addr), "text"); err != nil {
		t.Error(err)
	}
}

func TestPingRetries(t *testing.T) {
	var calls atomic.Int32
	addr := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		if calls.Add(1) < pingAttempts {
			w.WriteHeader(http.StatusBadGateway)
		}
	})
	if err := (Switch{url: "http://" + addr, limit: time.Minute}).Ping(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestParse(t *testing.T) {
	for url, want := range map[string]string{
		secret:                            "line 3: not a URL",
		"ntfy://%zz" + secret:             "line 3: not a URL: percent-encode",
		"smtp://h/?from=e@x&to=" + secret: "line 3: not a valid URL for smtp: from and to need",
		"smtp://h/?to=a@" + secret:        "line 3: not a valid URL for smtp: from and to need",
		secret + "://host":                "line 3: unknown service",
		"logger://" + secret:              "line 3: unknown service",
		"https://host/" + secret:          "line 3: a plain webhook needs a prefix",
		"slack://" + secret:               "line 3: not a valid URL for slack",
		"ntfy://host/a?" + secret + "=1":  "line 3: not a valid URL for ntfy",
	} {
		all, err := ParseTargets("# on call\n\n" + url + "\r\nntfy://host/" + secret + "\n")
		if err == nil || !strings.HasPrefix(err.Error(), want) || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: got %v, want %s", url, err, want)
		}
		if got := fmt.Sprintf("%v %#v", all, all); !strings.HasPrefix(got, "[line 4 (ntfy)]") ||
			strings.Contains(got, secret) {
			t.Errorf("%s: valid are %s", url, got)
		}
	}
	if _, err := ParseSwitch("ftp://" + secret); err == nil || strings.Contains(err.Error(), secret) {
		t.Errorf("ping: got %v", err)
	}
}

// TestDocumentedURLs checks that the examples are valid.
func TestDocumentedURLs(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/monitoring/README.md")
	examples := regexp.MustCompile("(?m)^\\|[^|]+\\| `([a-z+]+://[^`]+)`").FindAllSubmatch(page, -1)
	if err != nil || len(examples) < 4 {
		t.Fatalf("%d examples: %v", len(examples), err)
	}
	for _, m := range examples {
		if _, err := ParseTargets(string(m[1])); err != nil {
			t.Errorf("%s: %v", m[1], err)
		}
	}
}
