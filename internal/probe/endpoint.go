package probe

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd-steward/internal/fail"
)

// EndpointAccess says how members are reached.
type EndpointAccess struct {
	TLS *tls.Config
	// Username and Password are for clusters with authentication, unless a client certificate names the user.
	Username, Password string
	// Timeout bounds each request; 0 means 5 s.
	Timeout time.Duration
	// DialOptions are added to those of every gRPC connection: a SecondPassword, and those of tests.
	DialOptions []grpc.DialOption
}

// Bound returns how long a request may take.
func (a EndpointAccess) Bound() time.Duration { return cmp.Or(max(a.Timeout, 0), 5*time.Second) }

// Endpoint is a client URL. A member may have several.
type Endpoint struct {
	URL    string
	Addr   string // host:port
	Secure bool
}

// Parse parses an endpoint as etcdctl does: a URL, or host:port.
func (a EndpointAccess) Parse(s string) (Endpoint, error) {
	if !strings.Contains(s, "://") {
		scheme := "http://"
		if a.TLS != nil {
			scheme = "https://"
		}
		s = scheme + s
	}
	u, err := url.Parse(s)
	if err != nil || u.Host == "" || u.Port() == "" || u.Path != "" && u.Path != "/" ||
		u.Scheme != "http" && u.Scheme != "https" {
		return Endpoint{}, fail.New(fail.Usage, fmt.Errorf("endpoint %q is not a client URL", s),
			"use https://host:2379 or http://host:2379")
	}
	return Endpoint{URL: u.Scheme + "://" + u.Host, Addr: u.Host, Secure: u.Scheme == "https"}, nil
}

// TLSFor returns a copy of the TLS configuration for an endpoint, or nil without TLS. The default for https
// uses the system's CAs.
func (a EndpointAccess) TLSFor(e Endpoint) *tls.Config {
	switch {
	case !e.Secure:
		return nil
	case a.TLS == nil:
		return &tls.Config{MinVersion: tls.VersionTLS12}
	}
	return a.TLS.Clone()
}

// Dial returns a connection to an endpoint at once: errors show with the first request.
func (a EndpointAccess) Dial(e Endpoint, opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	creds := insecure.NewCredentials()
	if conf := a.TLSFor(e); conf != nil {
		creds = credentials.NewTLS(conf)
	}
	// Proxies in the environment are for the outside world.
	opts = append(opts, grpc.WithTransportCredentials(creds), grpc.WithNoProxy())
	opts = append(opts, a.DialOptions...)
	conn, err := grpc.NewClient("passthrough:///"+e.Addr, opts...)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	return conn, nil
}

// Token logs the user in. It is empty without a user, or if authentication is off. etcd needs a quorum to
// check a password.
func (a EndpointAccess) Token(ctx context.Context, conn *grpc.ClientConn) (string, error) {
	if a.Username == "" {
		return "", nil
	}
	resp, err := pb.NewAuthClient(conn).Authenticate(ctx,
		&pb.AuthenticateRequest{Name: a.Username, Password: a.Password})
	if err = TranslateError(err); errors.Is(err, rpctypes.ErrAuthNotEnabled) {
		return "", nil
	} else if err != nil {
		return "", fmt.Errorf("log in as %s: %w", a.Username, err)
	}
	return resp.GetToken(), nil
}

// WithToken returns a context for requests of the user who has the token, if there is one.
func WithToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
}

// TranslateError makes errors of etcd comparable with rpctypes, and gRPC's deadline a context error.
func TranslateError(err error) error {
	st, ok := status.FromError(err)
	if err == nil || !ok {
		return err
	}
	if st.Code() == codes.DeadlineExceeded {
		return fmt.Errorf("%w: %s", context.DeadlineExceeded, st.Message())
	}
	if known := untranslated[st.Message()]; known != nil {
		return known
	}
	return rpctypes.Error(err)
}

// untranslated are errors of etcd's auth store that some servers return unchanged, from streams and from the
// maintenance service (server/auth/store.go).
var untranslated = map[string]error{
	"auth: permission denied":                                  rpctypes.ErrPermissionDenied,
	"auth: user not found":                                     rpctypes.ErrUserNotFound,
	"auth: user name is empty":                                 rpctypes.ErrUserEmpty,
	"auth: invalid auth token":                                 rpctypes.ErrInvalidAuthToken,
	"auth: authentication is not enabled":                      rpctypes.ErrAuthNotEnabled,
	"auth: authentication failed, invalid user ID or password": rpctypes.ErrAuthFailed,
}

// ErrorMessage returns the text of an error of etcd, without gRPC's.
func ErrorMessage(err error) string {
	if st, ok := status.FromError(err); ok {
		return st.Message()
	}
	return err.Error()
}

// NeedsUser reports whether a request was refused for want of a user, or of permission.
func NeedsUser(err error) bool {
	// A client certificate whose common name is not a user is taken for one, and not found.
	return errors.Is(err, rpctypes.ErrUserEmpty) || errors.Is(err, rpctypes.ErrUserNotFound) ||
		errors.Is(err, rpctypes.ErrPermissionDenied) || errors.Is(err, rpctypes.ErrInvalidAuthToken)
}

// IsRefused reports whether a member answered and refused this user, also because of a wrong password.
func IsRefused(err error) bool { return NeedsUser(err) || errors.Is(err, rpctypes.ErrAuthFailed) }
