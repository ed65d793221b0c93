package probe

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"etcd-steward/internal/fail"
)

// Access says how to reach a cluster.
type Access struct {
	// Endpoints are client URLs (http, https), or host:port, which uses TLS if TLS is set.
	Endpoints []string
	TLS       *tls.Config
	// CurrentTLS replaces TLS for each new connection, if it is set. Daemons outlive a bundle of CAs.
	CurrentTLS func() *tls.Config
	// Username and Password are for clusters with authentication, unless a client certificate names the user.
	Username, Password string
	// Timeout bounds everything that is asked of one endpoint, except hashes; 0 means 2 s.
	Timeout time.Duration
	// Others return further client URLs. One list after the other is asked, until a member answers, if none
	// of Endpoints does: a machine whose own etcd is dead may know others.
	Others []func(context.Context) []string
	// Local returns this machine's etcds. It is called, concurrently, for client URLs without metrics.
	Local func() []Local
	// DialOptions are added to those of every gRPC connection: a SecondPassword, or a test's.
	DialOptions []grpc.DialOption
}

const defaultTimeout = 2 * time.Second

// maxEndpoints bounds how many client URLs are asked. etcd is not meant for more than seven voters.
const maxEndpoints = 64

// Credentials returns how each single endpoint is reached.
func (a Access) Credentials() EndpointAccess {
	if a.Timeout <= 0 {
		a.Timeout = defaultTimeout
	}
	if a.CurrentTLS != nil {
		a.TLS = a.CurrentTLS()
	}
	return EndpointAccess{
		TLS: a.TLS, Username: a.Username, Password: a.Password, Timeout: a.Timeout,
		DialOptions: a.DialOptions,
	}
}

// parseEndpoints returns the given endpoints, without duplicates, and whether one uses TLS: then the password
// is sent over nothing else.
func (a Access) parseEndpoints() (all []Endpoint, secure bool, err error) {
	if len(a.Endpoints) == 0 {
		return nil, false, fail.New(fail.Usage, errors.New("no etcd endpoint given"),
			"pass --endpoints https://127.0.0.1:2379")
	}
	for _, s := range a.Endpoints {
		e, err := a.Credentials().Parse(s)
		if err != nil {
			return nil, false, err
		}
		secure = secure || e.Secure
		if !slices.Contains(all, e) {
			all = append(all, e)
		}
	}
	if len(all) > maxEndpoints {
		return nil, false, fail.New(fail.Usage, fmt.Errorf("more than %d endpoints given", maxEndpoints),
			"pass one or two; the other members are discovered")
	}
	return all, secure, nil
}

// Conn is a connection to one member, whose ID was verified on it. It logs in if the member wants a user, and
// every request is bounded. Unlike etcd's own client, it never waits for a connection to come back: the error
// says why the connection failed, and can be compared with rpctypes. It is safe for concurrent use.
type Conn struct {
	*grpc.ClientConn
	Endpoint string
	MemberID uint64
	Limit    time.Duration // for each request

	access EndpointAccess
	e      Endpoint
	secure bool // the password is sent over TLS only
	mu     sync.Mutex
	token  string
}

// Dial connects to the member with an ID, at the first of its endpoints in the view that leads to it. Each
// may take the access's timeout.
func Dial(ctx context.Context, a Access, v *View, id uint64) (*Conn, error) {
	tried := map[string]bool{}
	err := fmt.Errorf("member %016x does not answer at any known client URL", id)
	for _, answered := range []bool{true, false} { // first those at which it answered
		for _, ans := range v.Answers {
			right := ans.MemberID == id || ans.MemberID == 0 && ans.Named == id
			if !right || tried[ans.Endpoint] || answered != (ans.Err == nil) {
				continue
			}
			tried[ans.Endpoint] = true
			c, e := DialURL(ctx, a, ans.Endpoint, id)
			if e == nil {
				return c, nil
			}
			err = e
		}
	}
	return nil, err
}

// DialURL connects to an endpoint, and verifies that it leads to the member with this ID; 0: any member.
func DialURL(ctx context.Context, a Access, url string, id uint64) (*Conn, error) {
	e, err := a.Credentials().Parse(url)
	if err != nil {
		return nil, err
	}
	c := &Conn{Endpoint: e.URL, access: a.Credentials(), e: e}
	c.Limit = c.access.Bound()
	if _, c.secure, err = a.parseEndpoints(); err != nil {
		return nil, err
	}
	if c.ClientConn, err = c.access.Dial(e); err != nil {
		return nil, err
	}
	st, err := pb.NewMaintenanceClient(c).Status(ctx, &pb.StatusRequest{})
	c.MemberID = st.GetHeader().GetMemberId()
	if err == nil && id != 0 && c.MemberID != id {
		err = fail.Hint(fmt.Errorf("%s leads to member %016x, not to %016x", e.URL, c.MemberID, id),
			"pass the members' own addresses instead of a load balancer's")
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// Invoke implements [grpc.ClientConnInterface].
func (c *Conn) Invoke(ctx context.Context, method string, request, reply any, opts ...grpc.CallOption) error {
	bounded, cancel := context.WithTimeout(ctx, c.Limit)
	defer cancel()
	c.mu.Lock()
	token := c.token
	c.mu.Unlock()
	for fresh := false; ; fresh = true {
		err := TranslateError(c.ClientConn.Invoke(WithToken(bounded, token), method, request, reply,
			append(opts, grpc.WaitForReady(false))...))
		denied := token != "" && errors.Is(err, rpctypes.ErrPermissionDenied) // another login would not help
		if fresh || denied || c.access.Username == "" || !NeedsUser(err) {
			return c.explain(ctx, err)
		}
		if c.secure && !c.e.Secure {
			return fmt.Errorf("%s: refusing to send the password without TLS: %w", c.Endpoint, err)
		}
		if token, err = c.access.Token(bounded, c.ClientConn); err != nil {
			return c.explain(ctx, err)
		}
		c.mu.Lock()
		c.token = token
		c.mu.Unlock()
	}
}

// explain names the endpoint, and keeps errors comparable.
func (c *Conn) explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	var etcd rpctypes.EtcdError
	if errors.As(err, &etcd) && etcd.Code() != codes.Unavailable {
		return fail.Hint(fmt.Errorf("%s: %w", c.Endpoint, err),
			fail.AdviceOf(c.access.Explain(ctx, c.e, err, nil)))
	}
	why := c.access.Reason(ctx, c.e, err)
	return fail.Hint(fmt.Errorf("%s: %w", c.Endpoint, &unreachable{why, err}), fail.AdviceOf(why))
}

// unreachable has the text of why, and can be compared with what gRPC said.
type unreachable struct{ why, cause error }

func (u *unreachable) Error() string   { return u.why.Error() }
func (u *unreachable) Unwrap() []error { return []error{u.why, u.cause} }

// CheckUser returns an error if the user may not take snapshots. A look does not show that, because
// etcd tells its status to anyone. Other failures are left to the requests that follow.
func CheckUser(ctx context.Context, a Access, v *View, id uint64) error {
	c, err := Dial(ctx, a, v, id)
	if err == nil {
		defer func() { _ = c.Close() }()
		// A hash needs the same role as a snapshot. etcd checks the role, then refuses this revision.
		_, err = pb.NewMaintenanceClient(c).HashKV(ctx, &pb.HashKVRequest{Revision: math.MaxInt64})
	}
	if !IsRefused(err) {
		return nil
	}
	return a.Credentials().Explain(ctx, Endpoint{}, err, nil)
}
