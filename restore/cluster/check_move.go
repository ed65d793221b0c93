package cluster

import (
	"context"
	"fmt"
	"slices"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

// CheckMoved refuses to plan a restore onto other addresses if this machine could take the old cluster for
// the new one, or if it would replace a cluster that still runs.
func (s *Site) CheckMoved(ctx context.Context, b Basis) error {
	if others := slices.DeleteFunc(b.Elsewhere(s.Access.Endpoints), address.IsHere); len(others) > 0 {
		return fail.Refused(fmt.Errorf("endpoint %s is not an address of the new cluster", others[0]),
			hint.F("remove it from steward.yaml, ETCDCTL_ENDPOINTS or --endpoints: {steward config show}"))
	}
	at, err := firstAnswering(ctx, b.Elsewhere(b.OldURLs()))
	if err != nil || at == "" {
		return err
	}
	return fail.Refused(fmt.Errorf("the old cluster still answers at %s", at),
		"for a copy that runs beside it, add --clone; to replace it, first stop and disable its etcd")
}

// checkClientURLs checks that etcd's certificate is valid for the member's new address, and that the API
// servers of a clone cannot reach the original's etcd.
func checkClientURLs(j *job) error {
	if !j.basis.Moved {
		return nil
	}
	for _, p := range j.machine.Part("kube-apiserver") {
		others := slices.DeleteFunc(j.basis.Elsewhere(p.EtcdServers()), address.IsHere)
		if j.basis.Clone && len(others) > 0 {
			return fail.Refused(fmt.Errorf("%s uses %s, which is not an address of the clone", p.Label(),
				others[0]), "correct its --etcd-servers and overrides, and run the same command again")
		}
	}
	for _, u := range j.member.ClientURLs {
		if err := host.CheckServerTLS(j.machine, j.etcd, u, j.site.Access.TLS); err != nil {
			return err
		}
	}
	return nil
}
