package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/nicholas-fedor/shoutrrr/pkg/format"
	"github.com/nicholas-fedor/shoutrrr/pkg/router"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/email/smtp"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"
)

// ChildCommand is the argument with which this program must call Child. shoutrrr parses what foreign servers
// send, in a client for each service, so it runs in a process that has none of the store's keys and can be
// killed.
const ChildCommand = "deliver"

// sendLimit bounds one delivery.
const sendLimit = 30 * time.Second

// request is the standard input of the child. Arguments would be visible to other users.
type request struct{ URL, Message string }

// response is its standard output.
type response struct {
	Failure string
	Partial bool
}

// Send delivers a message through a child process, within 30 seconds.
func Send(ctx context.Context, t Target, message string) error {
	ctx, cancel := context.WithTimeout(ctx, sendLimit)
	defer cancel()
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("locate this executable: %w", err)
	}
	input, err := json.Marshal(request{URL: t.url, Message: message})
	if err != nil {
		return fmt.Errorf("encode the message: %w", err)
	}
	var output bytes.Buffer
	cmd := exec.CommandContext(ctx, self, ChildCommand)
	cmd.Stdin, cmd.Stdout, cmd.Env = bytes.NewReader(input), &output, childEnvironment()
	var r response
	switch err := cmd.Run(); {
	case json.Unmarshal(output.Bytes(), &r) == nil:
	case ctx.Err() != nil:
		return explainFailure(ctx.Err())
	case err != nil:
		return fmt.Errorf("run the sender: %w", err)
	default:
		return errors.New("the sender returned no result")
	}
	if r.Partial {
		return partialError(r.Failure)
	}
	if r.Failure != "" {
		return errors.New(r.Failure)
	}
	return nil
}

// childEnvironment returns the settings of proxies and CAs, without systemd's sockets and the store's keys.
func childEnvironment() []string {
	passed := []string{"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR", "GORACE"}
	return slices.DeleteFunc(append([]string{}, os.Environ()...), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !slices.Contains(passed, strings.ToUpper(name))
	})
}

// Child serves one call of Send. It replaces the process's default HTTP transport.
func Child(stdin io.Reader, stdout io.Writer) error {
	// The parent may be killed before it can kill this process.
	time.AfterFunc(2*sendLimit, func() { _ = syscall.Kill(os.Getpid(), syscall.SIGKILL) })
	var req request
	if json.NewDecoder(stdin).Decode(&req) != nil {
		return errors.New("invalid request on standard input")
	}
	guard := &guardedTransport{next: http.DefaultTransport}
	http.DefaultTransport = guard
	var r response
	ctx, cancel := context.WithTimeout(context.Background(), sendLimit)
	defer cancel()
	err := sendHere(ctx, req, guard)
	if partial, ok := errors.AsType[partialError](err); ok {
		r = response{Failure: partial.Error(), Partial: true}
	} else if err != nil {
		r.Failure = explainFailure(errors.Join(guard.refusal, err)).Error()
	}
	return json.NewEncoder(stdout).Encode(r)
}

func sendHere(ctx context.Context, req request, guard *guardedTransport) error {
	if address := teamsWorkflow(req.URL); address != "" {
		return sendTeams(ctx, address, req.Message)
	}
	service, err := new(router.ServiceRouter).Locate(req.URL)
	if err != nil {
		return err
	}
	switch s := service.(type) {
	case *smtp.Service:
		return sendMail(ctx, s, req.Message)
	case types.HTTPClientSetter:
		s.SetHTTPClient(http.DefaultClient) // its own client would follow some redirects
		skip, _ := format.GetConfigQueryResolver(format.GetServiceConfig(service)).Get("skiptlsverify")
		if skip == format.PrintBool(true) {
			guard.useTLS(&tls.Config{InsecureSkipVerify: true}) //nolint:gosec // the URL asks for it
		}
	}
	return service.(types.ContextSender).SendContext(ctx, req.Message, &types.Params{})
}

// maxResponse limits the body of a response.
const maxResponse = 1 << 20

// guardedTransport turns every status but success into an error. After a redirect, a client would send the
// secret URL to another server as the referrer, drop the message, and report success.
type guardedTransport struct {
	next    http.RoundTripper
	refusal error // of the last request
}

func (g *guardedTransport) useTLS(c *tls.Config) {
	g.next = &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: c}
}

// RoundTrip implements http.RoundTripper.
func (g *guardedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := g.next.RoundTrip(req)
	if g.refusal = err; err != nil {
		return nil, err
	}
	if resp.StatusCode/100 != 2 {
		_ = resp.Body.Close()
		g.refusal = statusError(resp.StatusCode)
		return nil, g.refusal
	}
	resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponse)
	return resp, nil
}

// statusError is an HTTP status other than success.
type statusError int

func (s statusError) Error() string {
	if s/100 == 3 {
		return fmt.Sprintf("HTTP status %d: redirects are not followed", int(s))
	}
	return strings.TrimSpace(fmt.Sprintf("HTTP status %d %s", int(s), http.StatusText(int(s))))
}

// failures map parts of errors to explanations. shoutrrr does not wrap all errors, so their text is matched.
var failures = []struct{ part, explanation string }{
	{"connection refused", "connection refused"},
	{"no such host", "host name not found"},
	{"lookup ", "DNS lookup failed"},
	{"x509:", "server certificate not trusted"},
	{"tls:", "TLS handshake failed"},
	{"HTTP response to HTTPS client", "TLS handshake failed"},
	{"unreachable", "network unreachable"},
	{"no route to host", "network unreachable"},
	{"deadline exceeded", "no response in time"},
	{"timeout", "no response in time"},
	{"context canceled", "interrupted"},
	{"connection reset", "connection closed by the server"},
	{"EOF", "connection closed by the server"},
	{"unencrypted connection", "the server offers no TLS, so the password was not sent"},
	{"authenticat", "authentication failed"},
}

// explainFailure returns an error without any text of err, which may quote the URL.
func explainFailure(err error) error {
	if status, ok := errors.AsType[statusError](err); ok {
		return status
	}
	for _, f := range failures {
		if strings.Contains(err.Error(), f.part) {
			return errors.New(f.explanation)
		}
	}
	return errors.New("rejected by the service")
}
