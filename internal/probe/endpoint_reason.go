package probe

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Reason returns why a request to e failed, in one sentence with a hint. gRPC keeps only the text of a failed
// connection, so that is tried once more by hand. The caller adds the endpoint's name.
func (a EndpointAccess) Reason(ctx context.Context, e Endpoint, err error) error {
	var cause error
	if err != nil && !IsRefused(err) && ctx.Err() == nil && isConnection(err) {
		_, cause = a.Handshake(ctx, e)
	}
	return a.Explain(ctx, e, err, cause)
}

// Explain is Reason for callers that have tried the handshake: cause is its error.
func (a EndpointAccess) Explain(ctx context.Context, e Endpoint, err, cause error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, rpctypes.ErrAuthFailed):
		if p := SecondPasswordIn(a.DialOptions); p != nil {
			return fail.Hint(fmt.Errorf("wrong password for user %s, or no such user: %s", a.Username, p.refusal()),
				fmt.Sprintf("check the user name, and correct %s or %s", p.Variable, p.File))
		}
		return fail.Hint(fmt.Errorf("wrong password for user %s, or no such user", a.Username),
			"check the user name and the password file")
	case errors.Is(err, rpctypes.ErrUserEmpty), errors.Is(err, rpctypes.ErrInvalidAuthToken):
		return fail.Hint(errors.New("authentication is on: set username and password_file"),
			"set both for this cluster in /etc/steward/steward.yaml, to a user with the role root; or pass "+
				"--user root --password-file FILE")
	case errors.Is(err, rpctypes.ErrUserNotFound):
		return fail.Hint(errors.New("the common name of the client certificate is not a user of the cluster"),
			"pass --user with a user that has the role root, and --password-file; "+
				"or a certificate whose common name is such a user")
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		return fail.Hint(fmt.Errorf("permission denied: %s lacks the role root", a.DescribeUser()), AdviceOnUser)
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case !isConnection(err):
		return fail.Hint(errors.New(ErrorMessage(err)), "check the log of that etcd")
	case cause != nil:
		return explainConnection(e, cause)
	case errors.Is(err, context.DeadlineExceeded):
		return fail.Hint(fmt.Errorf("no answer within %v", a.Bound()),
			"the member accepts connections but is stuck or overloaded: check its log")
	}
	return fail.Hint(errors.New(ErrorMessage(err)), "the connection works now: try again")
}

// isConnection reports whether a request may have failed because of the connection.
func isConnection(err error) bool {
	return status.Code(err) == codes.Unavailable || errors.Is(err, context.DeadlineExceeded)
}

// http2Preface is what an HTTP/2 client sends first: the preface, and empty settings (RFC 9113, 3.4).
const http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"

// Handshake connects and reads the first byte: with TLS 1.3, only that shows that a server refuses the
// client's certificate. It returns the certificates that the server showed, trusted or not, leaf first.
func (a EndpointAccess) Handshake(ctx context.Context, e Endpoint) (shown []*x509.Certificate, err error) {
	ctx, cancel := context.WithTimeout(ctx, a.Bound())
	defer cancel()
	shown, err = a.sendGreeting(ctx, e, "h2", http2Preface)
	if len(shown) > 0 && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) {
		// The peer port of etcd 3.5 negotiates HTTP/2, but then closes the connection.
		if _, err := a.sendGreeting(ctx, e, "http/1.1", "GET /version HTTP/1.0\r\n\r\n"); err == nil {
			return shown, nil
		}
	}
	return shown, err
}

// sendGreeting is Handshake with one application protocol.
func (a EndpointAccess) sendGreeting(ctx context.Context, e Endpoint, protocol, greeting string,
) (shown []*x509.Certificate, err error) {
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", e.Addr)
	if err != nil {
		return nil, err
	}
	defer func() { _ = raw.Close() }()
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Now()) })()
	deadline, _ := ctx.Deadline()
	if err := raw.SetDeadline(deadline); err != nil {
		return nil, err
	}
	conn := raw
	if conf := a.TLSFor(e); conf != nil {
		if conf.ServerName == "" {
			conf.ServerName, _, _ = net.SplitHostPort(e.Addr)
		}
		conf.NextProtos = []string{protocol}
		secure := tls.Client(raw, conf)
		err := secure.HandshakeContext(ctx)
		shown = secure.ConnectionState().PeerCertificates
		if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
			shown = untrusted.UnverifiedCertificates
		}
		if err != nil {
			return shown, err
		}
		conn = secure
	}
	if _, err := conn.Write([]byte(greeting)); err != nil {
		return shown, err
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil && !errors.Is(err, syscall.EAGAIN) {
		return shown, err
	}
	return shown, nil
}

// explainConnection names the usual causes of a failed connection.
func explainConnection(e Endpoint, err error) error {
	var unknown x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	var host x509.HostnameError
	var remote *net.OpError
	var record tls.RecordHeaderError
	var timeout net.Error
	advice := hint.F("check the endpoint, and why etcd does not answer, on its host: {steward doctor}").Elsewhere()
	switch {
	case errors.As(err, &unknown):
		err, advice = errors.New("the server certificate is not signed by the given CA"),
			hint.Plain("pass the CA of etcd's certificates with --cacert; on kubeadm: /etc/kubernetes/pki/etcd/ca.crt")
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		err, advice = explainExpired(invalid.Cert),
			hint.F("renew etcd's certificate ({steward tls recover}, on its host), or set this host's clock").Elsewhere()
	case errors.As(err, &host):
		err, advice = fmt.Errorf("the server certificate is not valid for this name: %w", host),
			hint.Plain("use a name or an address that is in the certificate")
	case errors.As(err, &remote) && remote.Op == "remote error": // an alert from the other side (crypto/tls)
		err, advice = fmt.Errorf("the server refuses the client certificate, or requires one (%w)", remote.Err),
			hint.Plain("pass a certificate that etcd's client CA has signed, and that has not expired, with --cert and --key")
	case errors.As(err, &record):
		err, advice = errors.New("the server does not use TLS"), hint.Plain("write the endpoint with http://")
	case errors.As(err, &timeout) && timeout.Timeout():
		err, advice = errors.New("no answer in time"),
			hint.Plain("check the network in between, and that the member is not stuck")
	case e.Secure && isClosedEarly(err):
		err, advice = errors.New("the server closed the connection during the TLS handshake"),
			hint.Plain("if it does not use TLS, write the endpoint with http://")
	case isClosedEarly(err):
		err, advice = errors.New("the server closed the connection at once"),
			hint.Plain("if it uses TLS, write the endpoint with https://")
	}
	return fail.Hint(err, advice)
}

func explainExpired(cert *x509.Certificate) error {
	if now := time.Now(); cert != nil && now.Before(cert.NotBefore) {
		return fmt.Errorf("the server certificate is not valid before %s",
			cert.NotBefore.UTC().Format(time.RFC3339))
	} else if cert != nil {
		return fmt.Errorf("the server certificate expired at %s", cert.NotAfter.UTC().Format(time.RFC3339))
	}
	return errors.New("the server certificate has expired")
}

func isClosedEarly(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || strings.HasSuffix(err.Error(), "EOF")
}

// AdviceOnUser comes before any new role, since a job may export another program's user.
var AdviceOnUser = hint.F("if $ETCDCTL_USER names another program's user, unset it; otherwise: " +
	"{etcdctl user grant-role USER root}")

// DescribeUser names the user whom etcd has seen.
func (a EndpointAccess) DescribeUser() string {
	if a.Username == "" {
		return "the client certificate's user"
	}
	return "the user " + a.Username
}
