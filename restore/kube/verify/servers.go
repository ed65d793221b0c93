package verify

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

// The checks of a [ServerChecker].
const (
	CheckServerReady     = "api-server-ready"
	CheckServerFresh     = "api-server-fresh"
	CheckServerRestarted = "api-server-restarted"
	CheckServerLease     = "api-server-lease"
	CheckServerEndpoints = "api-server-endpoints"
	CheckEncryptionKey   = "encryption-key"
)

const (
	// grace covers the start of an API server, three renewals of its lease, and the 24 s for which a dead one
	// stays in the endpoints.
	grace = 30 * time.Second
	// askWithin bounds a small request, so that a dead address does not stall a round.
	askWithin = 10 * time.Second
	// maxServers bounds the addresses that are taken from an object.
	maxServers = 32
)

// EtcdReader reads a key from etcd itself. It returns the key's revision, which is 0 if it does not exist,
// and etcd's current revision.
type EtcdReader func(ctx context.Context, key string) (modified, current int64, err error)

// ServerOptions say which API servers are expected, and what they must serve.
type ServerOptions struct {
	Client *api.Client
	Backup *Inventory
	Etcd   EtcdReader // nil if etcd cannot be reached
	// Revision is the restore point's, and NewRevision the one after the bump.
	Revision, NewRevision int64
	Restored              time.Time // zero if unknown
	// Addresses replace the API servers of the backup. Those in the endpoints are always checked.
	Addresses []string
}

// A ServerStatus describes one API server.
type ServerStatus struct {
	Address  string    `json:"address"`
	Answers  bool      `json:"answers"`
	Ready    bool      `json:"ready"`
	Fresh    bool      `json:"fresh"`
	Revision int64     `json:"revision,omitempty"`
	Started  time.Time `json:"started,omitzero"`
}

// A ServerRound is the outcome of checking all API servers once.
type ServerRound struct {
	Servers  []ServerStatus
	Findings []converge.Finding
	// Reliable reports that the kubeconfig's address is ready, and that no API server serves wrong data.
	Reliable bool
	// Unrestored reports that every API server that has named a revision is below the bump.
	Unrestored bool
}

// A ServerChecker checks API servers in rounds.
type ServerChecker struct {
	options ServerOptions
	former  []string // the addresses in the backup
	stale   int      // how many of former belonged to no API server any more
	servers map[string]*server
	ready   []*api.Client
	leases  leaseWatch
	waiting map[converge.FindingID]time.Time
}

// NewServerChecker returns a ServerChecker.
func NewServerChecker(o ServerOptions) *ServerChecker {
	c := &ServerChecker{options: o, servers: map[string]*server{}, leases: leaseWatch{}}
	if u, err := o.Backup.Load(endpointSlices.Ref("default", "kubernetes")); err == nil {
		c.former = addressesOf(u)
	}
	if n := countServers(o.Backup); n > 0 {
		c.stale = max(0, len(c.former)-n)
	}
	return c
}

// countServers returns how many API servers ran at the restore point; 0 if no node is marked as a master.
// The endpoints cannot tell: a master's old address stays there until its lease ends.
func countServers(backup *Inventory) (masters int) {
	for ref := range backup.Of(kube.Ref{Resource: "nodes"}) {
		if node, err := backup.Load(ref); err == nil {
			if _, isMaster := node.GetLabels()["node-role.kubernetes.io/control-plane"]; isMaster {
				masters++
			}
		}
	}
	if masters == 0 { // the leases alone do not count servers that share a host name
		return 0
	}
	identities := 0
	for ref := range backup.Of(leases.Ref("", "")) {
		if ref.Namespace == "kube-system" && strings.HasPrefix(ref.Name, "apiserver-") {
			identities++
		}
	}
	return max(masters, identities)
}

var endpointSlices = kube.Type{
	Group: "discovery.k8s.io", Version: "v1", Kind: "EndpointSlice", Resource: "endpointslices",
	Namespaced: true,
}

// addressesOf returns the addresses in the EndpointSlice of the service "kubernetes".
func addressesOf(u *unstructured.Unstructured) (all []string) {
	ports, _ := u.Object["ports"].([]any)
	if len(ports) == 0 {
		return nil
	}
	port, _ := ports[0].(map[string]any)
	endpoints, _ := u.Object["endpoints"].([]any)
	for _, item := range endpoints[:min(len(endpoints), maxServers)] {
		endpoint, _ := item.(map[string]any)
		if hosts, _, _ := unstructured.NestedStringSlice(endpoint, "addresses"); len(hosts) > 0 {
			all = append(all, net.JoinHostPort(hosts[0], fmt.Sprint(port["port"])))
		}
	}
	return all
}

// chooseAddresses returns the addresses to check, and those of the backup that others have replaced.
func (c *ServerChecker) chooseAddresses(listed []string) (check, replaced []string) {
	o := c.options
	check = slices.Concat(listed, o.Addresses)
	for _, address := range c.former {
		switch {
		case slices.Contains(check, address):
		case len(o.Addresses) > 0 || len(listed) >= len(c.former)-c.stale:
			replaced = append(replaced, address)
		default:
			check = append(check, address)
		}
	}
	slices.Sort(check)
	return slices.Compact(check), replaced
}

// Check checks all API servers once.
func (c *ServerChecker) Check(ctx context.Context) ServerRound {
	listed, listErr := c.readEndpoints(ctx)
	leaseErr := c.leases.readLeases(ctx, c.options.Client)
	own, replaced := c.chooseAddresses(listed)
	// The kubeconfig's address may be a load balancer. It counts as a server only if no other is known.
	front := c.options.Client.Server()
	if u, err := url.Parse(front); err == nil {
		front = u.Host
	}
	if len(own) == 0 {
		own = []string{front}
	}
	c.checkAll(ctx, own, front)
	r := ServerRound{Reliable: c.servers[front].Ready}
	if !slices.Contains(own, front) {
		r.Findings = converge.Blocking(c.servers[front].findings)
	}
	newest := c.servers[front].ServerStatus.Revision
	c.ready = nil
	for _, address := range own {
		s := c.servers[address]
		if !s.Answers && listErr == nil && !slices.Contains(listed, address) &&
			len(c.options.Addresses) == 0 {
			s.findings[0].Evidence = append(s.findings[0].Evidence,
				"it ran at the restore point; if it was removed, name all others with --api-server")
		}
		r.Servers, r.Findings = append(r.Servers, s.ServerStatus), append(r.Findings, s.findings...)
		if newest = max(newest, s.ServerStatus.Revision); s.Ready && slices.Contains(listed, address) {
			c.ready = append(c.ready, s.direct)
		}
	}
	r.Unrestored = newest > 0 && newest < c.options.NewRevision
	if r.Reliable {
		r.Findings = append(r.Findings, c.judgeEndpoints(listed, replaced, listErr),
			c.leases.judgeLeases(c.options.Client, max(1, len(c.ready)), leaseErr, time.Now()))
	}
	r.Reliable = r.Reliable && !slices.ContainsFunc(r.Findings, func(f converge.Finding) bool {
		return f.Check == CheckServerFresh && f.State == converge.Failed
	})
	c.expireGrace(r.Findings, time.Now())
	return r
}

// Ready returns the API servers in the endpoints that were ready in the last round.
func (c *ServerChecker) Ready() []*api.Client { return c.ready }

// checkAll checks the servers at once. The kubeconfig's address is checked in full only if no server answers
// on its own: otherwise every finding would appear twice.
func (c *ServerChecker) checkAll(ctx context.Context, own []string, front string) {
	for _, address := range append(slices.Clone(own), front) {
		if c.servers[address] == nil {
			c.servers[address] = &server{
				ServerOptions: c.options, ServerStatus: ServerStatus{Address: address},
			}
		}
	}
	var wg sync.WaitGroup
	for _, address := range own {
		wg.Go(func() { c.servers[address].checkServer(ctx, true) })
	}
	wg.Wait()
	if !slices.Contains(own, front) {
		c.servers[front].checkServer(ctx,
			!slices.ContainsFunc(own, func(a string) bool { return c.servers[a].Answers }))
	}
}

func (c *ServerChecker) readEndpoints(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	u, err := c.options.Client.Get(ctx, endpointSlices, "default", "kubernetes")
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return addressesOf(u), nil
}

func (c *ServerChecker) judgeEndpoints(listed, replaced []string, err error) converge.Finding {
	f := converge.Finding{
		Check: CheckServerEndpoints, State: converge.Waiting, Component: converge.APIServer,
		Next: c.options.Client.Kubectl("-n", "default", "get", "endpointslice", "kubernetes"),
	}
	dead := slices.DeleteFunc(slices.Clone(listed), func(a string) bool { return c.servers[a].Answers })
	switch {
	case err != nil:
		return withError(f, "get endpointslices.discovery.k8s.io kubernetes in namespace default", err)
	case len(dead) > 0 && c.servers[dead[0]].findings[0].State == converge.NotChecked:
		f.State, f.Message = converge.NotChecked, "the kubernetes endpoints cannot be contacted"
	case len(dead) > 0:
		f.Message = "no API server answers at these kubernetes endpoints: " + strings.Join(dead, ", ")
		f.Evidence = []string{"a dead one is removed within 30s; if one stays, check its " +
			"--advertise-address and that this machine can reach it"}
	case len(listed) == 0 && len(c.former) > 0:
		f.Message = "the kubernetes endpoints are empty: pods cannot reach an API server"
	case len(listed) == 0:
		f.State, f.Next = converge.Note, hint.Text{}
		f.Message = "the kubernetes endpoints are empty, as in the backup; name API servers with --api-server"
	default:
		f.State, f.Next = converge.OK, hint.Text{}
		f.Message = term.Counted(len(listed), "kubernetes endpoint answers", "kubernetes endpoints answer")
		if len(replaced) > 0 {
			f.Evidence = []string{"no longer listed: " + strings.Join(replaced, ", ")}
		}
	}
	return f
}

// withError returns f for a request that failed. access names the request, as in "list namespaces".
func withError(f converge.Finding, access string, err error) converge.Finding {
	f.State, f.Message, f.Evidence = converge.Waiting, "cannot "+access, []string{err.Error()}
	if apierrors.IsForbidden(err) {
		f.State, f.Message, f.Evidence = converge.NotChecked, "permission denied: "+access, nil
	}
	return f
}

// expireGrace fails the findings that have been waiting for too long without a break.
func (c *ServerChecker) expireGrace(all []converge.Finding, now time.Time) {
	waiting := map[converge.FindingID]time.Time{}
	for i, f := range all {
		if f.State != converge.Waiting {
			continue
		}
		since, ok := c.waiting[f.ID()]
		if !ok {
			since = now
		}
		if waiting[f.ID()] = since; now.Sub(since) >= grace {
			all[i].State = converge.Failed
		}
	}
	c.waiting = waiting
}

const identityLabel = "apiserver.kubernetes.io/identity=kube-apiserver"

var leases = kube.Type{
	Group: "coordination.k8s.io", Version: "v1", Kind: "Lease", Resource: "leases", Namespaced: true,
}

// A leaseWatch follows the identity leases of API servers, by name.
type leaseWatch map[string]identity

type identity struct {
	host, renewed string
	moved         time.Time // when a renewal was last seen, by this machine's clock
}

func (w *leaseWatch) readLeases(ctx context.Context, c *api.Client) error {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	next := leaseWatch{}
	_, err := c.List(ctx, leases, api.ListOptions{Namespace: "kube-system", Labels: identityLabel},
		func(u *unstructured.Unstructured) error {
			l, known := (*w)[u.GetName()]
			renewed, _, _ := unstructured.NestedString(u.Object, "spec", "renewTime")
			if known && renewed != l.renewed {
				l.moved = time.Now()
			}
			l.host, l.renewed = cmp.Or(u.GetLabels()["kubernetes.io/hostname"], u.GetName()), renewed
			next[u.GetName()] = l
			return nil
		})
	if err == nil {
		*w = next
	}
	return err
}

// judgeLeases requires as many moving leases as there are ready servers: a lease does not name an address.
// Servers with the same host name share a lease. That of a replaced master stays for an hour.
func (w *leaseWatch) judgeLeases(c *api.Client, ready int, err error, now time.Time) converge.Finding {
	f := converge.Finding{
		Check: CheckServerLease, State: converge.Waiting, Component: converge.APIServer,
		Next: c.Kubectl("-n", "kube-system", "get", "leases", "-l", identityLabel, "-o", "yaml"),
	}
	if err != nil {
		return withError(f, "list leases.coordination.k8s.io in namespace kube-system", err)
	}
	moving, wanted := 0, min(ready, len(*w))
	for _, name := range slices.Sorted(maps.Keys(*w)) {
		if l := (*w)[name]; now.Sub(l.moved) < grace {
			moving++
		} else {
			f.Evidence = append(f.Evidence, "the lease of "+l.host+" was last renewed at "+l.renewed)
		}
	}
	switch {
	case wanted == 0:
		f.State, f.Message = converge.Note, "no API server has an identity lease (feature APIServerIdentity)"
	case moving < wanted:
		f.Message = fmt.Sprintf("no renewal seen of %d of %s; one is due every 10s", wanted-moving,
			term.Counted(wanted, "identity lease", "identity leases"))
	default:
		f.State, f.Next = converge.OK, hint.Text{}
		f.Message = term.Counted(moving, "identity lease is", "identity leases are") + " being renewed"
	}
	return f
}
