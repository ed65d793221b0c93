package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/membership/pki/certfile"
	"etcd-steward/membership/pki/clients"
)

// prepare installs files, and no settings: a member that crashes before its turn comes back unchanged.
func prepare(ctx context.Context, j *job) error {
	all, err := j.requestedByAll()
	if err != nil {
		return err
	}
	if own, ok := j.operatorPair(); ok {
		if err := j.here.control.KeepDaemon(ctx, own.CA, j.tag()); err != nil {
			return err
		}
	}
	for _, file := range j.record.Rewritten {
		bundle := j.record.Bundles[file].with(j.basis.Authority.Anchor())
		if file == j.record.PeerBundle { // members with auto-TLS show these until their turn
			bundle = bundle.with(all.SelfSigned...)
		}
		if err := certfile.WriteBundle(j.here.Machine, file, bundle, j.tag()); err != nil {
			return err
		}
	}
	if err := installPairs(ctx, j); err != nil || !j.basis.Unverified {
		return err
	}
	return restartClients(ctx, j)
}

func unprepare(ctx context.Context, j *job) error {
	if err := uninstall(ctx, j); err != nil {
		return err
	}
	if err := revertBundles(j); err != nil {
		return err
	}
	return j.here.control.UndoSwitchDaemon(ctx, j.tag())
}

// operatorPair returns the files for steward and stewardd. Without a member, those are the API server's.
func (j *job) operatorPair() (certfile.Pair, bool) {
	if j.here.etcd == nil {
		return j.record.Layout.Of(certfile.APIServer)
	}
	return j.record.Layout.Of(certfile.Admin)
}

// previousRestart has the action that restarts a member before another one does.
var previousRestart = map[string]string{
	ActionSwitchPeers: ActionServe,
	ActionRequire:     ActionSwitchPeers,
}

// reconfigure restarts the member with the settings of the step or, in a rollback, without them.
func reconfigure(ctx context.Context, j *job) error {
	action, m := j.Step.Action, j.here
	all, err := j.requestedByAll()
	if err != nil {
		return err
	}
	dropSelfSigned := action == ActionRequire && len(all.SelfSigned) > 0
	before := restartState{
		peerURLs: j.basis.PeerURLs(m.member, previousRestart[action]), secure: action != ActionServe,
		write: func() error { return errors.Join(revertBundles(j), undoSettings(j, m.etcd)) },
	}
	after := restartState{peerURLs: j.basis.PeerURLs(m.member, action), secure: true, write: func() error {
		if dropSelfSigned {
			if err := writeBundles(j, func(was certificates) certificates {
				return was.with(j.basis.Authority.Anchor())
			}); err != nil {
				return err
			}
		}
		return control.ConfigureTLS(m.Machine, m.etcd, j.record.Etcd[action], j.tag())
	}}
	if len(j.record.Etcd[action]) == 0 && !dropSelfSigned && address.SameSet(before.peerURLs,
		after.peerURLs) {
		return nil
	}
	if action == ActionRequire && j.record.Anonymous {
		after.check = func(since time.Time) error { return checkRejected(ctx, j, since) }
	}
	if action == ActionServe && strings.HasPrefix(m.member.Endpoint, "http:") {
		after.check = func(time.Time) error { return checkPlaintext(ctx, j) }
	}
	return j.change(ctx, before, after)
}

// checkPlaintext checks that the member still serves the clients that have not switched.
func checkPlaintext(ctx context.Context, j *job) error {
	own, a := j.here.member, j.access()
	a.Endpoints = []string{own.Endpoint}
	return j.Await(ctx, "waiting for "+own.Name+" to serve plaintext too", j.pace.Start,
		func() error { return readFrom(ctx, a, own.ID) })
}

// EtcdctlVariables returns what etcdctl needs on a member's machine after `tls enable`, as NAME=VALUE.
func (p *Part) EtcdctlVariables() []string {
	own, isMember := p.basis.MemberOf(p.party)
	if p.basis.Kind != Enable || !isMember || p.record == nil {
		return nil
	}
	admin, ok := p.record.Layout.Of(certfile.Admin)
	if !ok {
		return nil
	}
	return []string{
		"ETCDCTL_ENDPOINTS=" + HTTPS(own.Endpoint), "ETCDCTL_CACERT=" + admin.CA,
		"ETCDCTL_CERT=" + admin.Cert, "ETCDCTL_KEY=" + admin.Key,
	}
}

func undoSettings(j *job, w *host.Workload) error {
	return control.UndoEdits(j.here.Machine, j.tag(), control.EditsOf(j.here.Machine, w, j.tag()))
}

// stopServing takes TLS from the client port again, once the clients that have switched are back.
func stopServing(ctx context.Context, j *job) error {
	if slices.Contains(j.record.Restarted, ActionServe) && strings.HasPrefix(j.here.member.Endpoint,
		"http:") {
		if err := awaitGone(ctx, j, clients.TLS, 0); err != nil {
			return err
		}
	}
	return reconfigure(ctx, j)
}

func switchClients(ctx context.Context, j *job) error {
	m := j.here
	for _, member := range j.basis.Members {
		if err := j.Await(ctx, "writing to "+member.Name+" over TLS", j.pace.Start,
			func() error { return probeClients(ctx, j, member) }); err != nil {
			return err
		}
	}
	j.setSecure(true)
	for _, w := range m.apiServers {
		changes := j.record.APIServers[w.Name]
		if len(changes) == 0 {
			continue
		}
		err := j.restartAPIServer(ctx, w, func() error {
			return control.ConfigureTLS(m.Machine, w, changes,
				j.tag())
		})
		if err != nil && ctx.Err() == nil {
			j.Say("%v; restoring its previous flags", err)
			err = errors.Join(err, j.restartAPIServer(ctx, w, func() error { return undoSettings(j, w) }))
		}
		if err != nil {
			return err
		}
	}
	admin, ok := j.operatorPair()
	if !ok {
		return nil
	}
	if m.etcd != nil {
		err := control.SetEtcdctl(m.Machine, m.etcd, admin.CA, admin.Cert, admin.Key, j.tag())
		if err != nil {
			return err
		}
	}
	return m.control.SwitchDaemon(ctx, m.etcd, admin.CA, admin.Cert, admin.Key, j.tag())
}

func switchClientsBack(ctx context.Context, j *job) error {
	m := j.here
	j.setSecure(false)
	for _, w := range m.apiServers {
		if len(j.record.APIServers[w.Name]) == 0 {
			continue
		}
		if err := j.restartAPIServer(ctx, w, func() error { return undoSettings(j, w) }); err != nil {
			return err
		}
	}
	if m.etcd != nil {
		if err := undoSettings(j, m.etcd); err != nil {
			return err
		}
	}
	return m.control.UndoSwitchDaemon(ctx, j.tag())
}

// switchPeers first tries the peer ports that have TLS already. The gate after a restart proves only the link
// to the leader.
func switchPeers(ctx context.Context, j *job) error {
	for _, s := range j.plan.Steps {
		if s.Name == j.Step.Name && j.basis.PeerPortShift == 0 {
			break
		}
		if m, _ := j.basis.MemberOf(s.Party); s.Action == ActionSwitchPeers && s.Party != j.party {
			if err := j.Await(ctx, "connecting to the peer port of "+m.Name, j.pace.Start,
				func() error { return probePeer(ctx, j, m) }); err != nil {
				return fail.Hint(err,
					"check the firewall and resume; behind NAT, roll back and add --host IP")
			}
		}
	}
	return reconfigure(ctx, j)
}

// awaitClients waits until mutual TLS would lock no client out.
func awaitClients(ctx context.Context, j *job) error {
	if j.record.Anonymous { // TLS hides whether a client has a certificate
		foreign, err := foreignClients(ctx, j)
		if err == nil {
			err = confirmClients(ctx, j, StatementCertified, foreign)
		}
		if err != nil {
			return err
		}
	}
	return awaitNoPlaintext(ctx, j)
}

func awaitNoPlaintext(ctx context.Context, j *job) error {
	if e := j.here.etcd; !strings.Contains(e.Value("listen-client-urls")+e.Value("listen-client-http-urls"),
		"http:") {
		return nil
	}
	if err := awaitObserved(ctx, j); err != nil {
		return err
	}
	// An idle connection that is older than this command has shown no protocol. It does when it reconnects.
	if idle, err := connected(ctx, j, 0, clients.Unknown); err != nil {
		return err
	} else if len(idle) > 0 && j.observedTooLate(ctx) {
		j.Say("restarting etcd to learn the protocol of %s", strings.Join(clients.Describe(idle), ", "))
		if err := j.change(ctx, restartState{}, restartState{write: unchanged, secure: true}); err != nil {
			return err
		}
	}
	return awaitGone(ctx, j, clients.Plaintext, j.basis.Observe)
}

func unchanged() error { return nil }

// observedTooLate reports whether etcd may have connections that are older than the observer.
func (j *job) observedTooLate(ctx context.Context) bool {
	pid, _ := j.here.control.Running(ctx, j.here.etcd)
	at, err := j.here.StartedAt(pid)
	return err != nil || at.Before(j.observed)
}

// requireTLS checks once more, since a client may have come while other members restarted.
func requireTLS(ctx context.Context, j *job) error {
	if err := awaitNoPlaintext(ctx, j); err != nil {
		return err
	}
	return reconfigure(ctx, j)
}

// awaitGone names the clients that use a protocol, and waits until none has for a while.
func awaitGone(ctx context.Context, j *job, protocol clients.Protocol, quiet time.Duration) error {
	protocols, what, advice := []clients.Protocol{protocol}, "TLS", hint.Plain("switch them back to http")
	if protocol == clients.Plaintext {
		what, advice = "plaintext", hint.F("switch them to https ({steward tls issue --client NAME --out DIR})")
		protocols = append(protocols, clients.Unknown)
	}
	began := time.Now()
	return j.Await(ctx, "waiting for the "+what+" clients of "+j.here.member.Name, 0, func() error {
		left, err := connected(ctx, j, quiet, protocols...)
		if err != nil || len(left) == 0 {
			return err
		}
		return explainLingering(left, began, advice)
	})
}

// explainLingering gives advice only about clients that are connected, or have connected since the wait
// began, as a job does. The others have left, such as a stewardd that the plan has switched.
func explainLingering(left []clients.Client, began time.Time, advice hint.Text) error {
	left = slices.DeleteFunc(left, func(c clients.Client) bool { return !c.Open && c.Since.Before(began) })
	if len(left) == 0 {
		return errors.New("all have left; checking that none returns")
	}
	return fmt.Errorf("%s; %s, or repeat this command with --ignore-client %s",
		strings.Join(clients.Describe(left), ", "), advice, left[0].Addr.Addr())
}
