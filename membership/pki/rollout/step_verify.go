package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/pki/certfile"
	"etcd-steward/membership/rolling"
)

const probeTimeout = 5 * time.Second

// checkAccess returns an error unless this process can write through every member, with the files of a
// record. It completes the record's siblings.
func checkAccess(ctx context.Context, j *job, r *record) error {
	a := (&Part{site: j.site, basis: j.basis, record: r}).access()
	for i, s := range r.Siblings {
		if err := j.Await(ctx, "checking "+s.Etcd, j.pace.Start,
			func() error { return surveySibling(ctx, j, a, &r.Siblings[i]) }); err != nil {
			return err
		}
	}
	for _, m := range j.basis.Members {
		if err := j.Await(ctx, "writing to "+m.Name, j.pace.Start, func() error {
			return rolling.RefusePermission(writeThrough(ctx, a, m, j.key("probe")))
		}); err != nil {
			return err
		}
	}
	return nil
}

// writeThrough puts and deletes a key at one member, over a new connection.
func writeThrough(ctx context.Context, a probe.Access, m Member, key string) error {
	a.Endpoints, a.Timeout = []string{m.Endpoint}, probeTimeout
	conn, err := probe.DialURL(ctx, a, m.Endpoint, uint64(m.ID))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	kv := pb.NewKVClient(conn)
	if _, err = kv.Put(ctx, &pb.PutRequest{Key: []byte(key)}); err == nil {
		_, err = kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(key)})
	}
	return err
}

// secureEndpoint returns a member's client URL after the plan, and whether it shows a new certificate.
func (j *job) secureEndpoint(m Member) (string, bool) {
	if j.basis.Kind == Enable {
		m.Endpoint = HTTPS(m.Endpoint)
	}
	return m.Endpoint, j.basis.Covers(ClientSide) && strings.HasPrefix(m.Endpoint, "https:")
}

// probeClients writes to a member as each client of this machine.
func probeClients(ctx context.Context, j *job, m Member) error {
	var secure bool
	if m.Endpoint, secure = j.secureEndpoint(m); !secure {
		return nil
	}
	gateway := certfile.Gateway
	if _, own := j.record.Layout.Of(gateway); !own {
		gateway = certfile.Server
	}
	for _, pair := range j.record.Renewed.Pairs {
		if !slices.ContainsFunc(clientRoles, pair.Has) && !pair.Has(gateway) {
			continue
		}
		// With authentication, a user need not have this key. Its permissions go with the subject, which is
		// kept.
		err := writeThrough(ctx, probe.Access{TLS: j.tlsAs(pair)}, m, j.key("probe"))
		if err != nil && !probe.NeedsUser(err) {
			return fmt.Errorf("with %s: %w", pair.Cert, err)
		}
	}
	return nil
}

// probePeer connects to a member as this machine's member does. The other side checks the source address.
func probePeer(ctx context.Context, j *job, m Member) error {
	pair, ok := j.record.Renewed.Of(certfile.PeerClient)
	if !ok {
		pair, ok = j.record.Renewed.Of(certfile.Peer)
	}
	for _, url := range j.basis.PeerURLs(m, ActionRequire) {
		if ok && j.basis.Covers(PeerSide) && strings.HasPrefix(url, "https:") {
			if _, _, err := probe.Greet(ctx, url, j.tlsAs(pair), probeTimeout); err != nil {
				return fmt.Errorf("%s with %s: %w", url, pair.Cert, err)
			}
		}
	}
	return nil
}

func probeMember(ctx context.Context, j *job, m Member) error {
	if err := probeClients(ctx, j, m); err != nil {
		return err
	}
	return probePeer(ctx, j, m)
}

// probeAll connects to every member in every role of this machine, trusting the new CA alone.
func probeAll(ctx context.Context, j *job) error {
	for _, m := range j.basis.Members {
		if err := j.Await(ctx, "probing "+m.Name, j.pace.Start,
			func() error { return probeMember(ctx, j, m) }); err != nil {
			return fail.Hint(err,
				hint.F("find the cause with {steward tls check}, then resume: %s", Command(j.plan.Kind)))
		}
	}
	return nil
}

// checkServed returns an error unless this machine's member shows the certificate that is in its file.
func checkServed(ctx context.Context, j *job) error {
	url, secure := j.secureEndpoint(j.here.member)
	pair, ok := j.record.Renewed.Of(certfile.Server)
	if !secure || !ok {
		return nil
	}
	want, err := j.loadPair(pair)
	if err != nil {
		return err
	}
	a := j.access().Credentials()
	e, err := a.Parse(url)
	if err != nil {
		return err
	}
	shown, err := a.Handshake(ctx, e)
	if len(shown) == 0 || !shown[0].Equal(want.Leaf) {
		return errors.Join(fmt.Errorf("%s does not serve %s", url, pair.Cert), err)
	}
	return nil
}

// verify ends a machine's part. Its result is the count of its canary.
func verify(ctx context.Context, j *job) error {
	if err := probeAll(ctx, j); err != nil {
		return err
	}
	if j.here.etcd != nil {
		if err := j.Await(ctx, "checking the served certificate", j.pace.Start,
			func() error { return checkServed(ctx, j) }); err != nil {
			return err
		}
	}
	if j.basis.Kind == RotateLeaf && j.basis.Covers(ClientSide) {
		others, _ := foreignClients(ctx, j) // only for information
		for _, line := range others {
			j.Say("not renewed, since it has its own files: %s", line)
		}
	}
	j.record.Canary.add(j.canary.take())
	j.Output = j.record.Canary
	return nil
}
