package probe

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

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
	// DialOptions are added to those of every gRPC connection: an SecondPassword, or a test's.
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
