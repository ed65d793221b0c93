package verify

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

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
		f.State, f.Next = converge.OK, ""
		f.Message = term.Counted(moving, "identity lease is", "identity leases are") + " being renewed"
	}
	return f
}
