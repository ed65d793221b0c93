package membercmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/restore/install"
)

type updateOptions struct {
	changeOptions
	clientURLs []string
}

func updateCommand() *command.Spec {
	o := new(updateOptions)
	return &command.Spec{
		Name: "update", Args: "MEMBER PEER_URL", Summary: "change the peer URL of a member",
		Usage: "steward member update MEMBER PEER_URL [--client-url URL] [flags]",
		Help: `For a member whose address has changed and whose data is intact. Separate several URLs with
commas. On the member's machine, etcd's configuration is changed and etcd is restarted. That happens at once
on this machine; another one needs a shared store, and its command is printed.`,
		Details: `If the only member cannot start because its machine has a new IP address, the command first
replaces that address in the machine's settings and certificates, and starts etcd.`,
		Examples: []string{
			"steward member update m1 https://10.0.0.1:2380",
			`steward member update m1 https://10.0.0.1:2380 \
  --client-url https://10.0.0.1:2379`,
		},
		Flags: o.flags(command.LooseList(&o.clientURLs, "client-url",
			"`URL` that the member advertises to clients (default: unchanged)")),
		Uses:    changeGroups,
		Infer:   true,
		Changes: command.ChangesSystem,
		Run:     o.run,
	}
}

func (o *updateOptions) run(ctx context.Context, s *command.Session) error {
	to := membership.Address{PeerURLs: strings.Split(s.Arg(1), ","), ClientURLs: o.clientURLs}
	running, err := readdressOnlyMember(ctx, s, s.Arg(0), to.PeerURLs[0])
	if err != nil || !running {
		return err
	}
	return o.changeMembers(ctx, s, request{
		kind: membership.KindUpdate, op: host.Other,
		draft: func(from membership.Origin) (plan.Plan, error) {
			return from.Update(s.Arg(0), to, allListen(ctx, to.PeerURLs))
		},
		goal: goal{member: s.Arg(0), text: "has that URL already", holds: func(m membership.Member) bool {
			return address.SameSet(m.PeerURLs, to.PeerURLs) &&
				(to.ClientURLs == nil || address.SameSet(m.ClientURLs, to.ClientURLs))
		}},
		matches: func(b membership.Basis) bool {
			was := b.Updates
			return was != nil && means(b, s.Arg(0), was.ID) && address.SameSet(was.PeerURLs, to.PeerURLs) &&
				address.SameSet(was.ClientURLs, to.ClientURLs)
		},
	})
}

// allListen reports whether every URL accepts connections already.
func allListen(ctx context.Context, urls []string) bool {
	for _, raw := range urls {
		u, err := url.Parse(raw)
		if err != nil {
			return false
		}
		conn, err := (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, "tcp", u.Host)
		if err != nil {
			return false
		}
		_ = conn.Close()
	}
	return true
}

// startsWithin bounds the wait for an etcd at its new address.
const startsWithin = 2 * time.Minute

// readdressOnlyMember lets a cluster's only member start at its machine's new address. A plan needs a running
// etcd, so this comes first. It reports whether the command can continue.
func readdressOnlyMember(ctx context.Context, s *command.Session, member, peerURL string) (bool, error) {
	m := s.Machine()
	e, _ := m.Etcd(s.EtcdName())
	if e == nil || e.Member() != member {
		return true, nil
	}
	gone := install.FindNewAddress(m, e)
	if gone == nil {
		return true, nil
	}
	to, err := url.Parse(peerURL)
	if err != nil || !address.IsHere(peerURL) || address.IsLoopback(peerURL) {
		return false, fail.Refused(fmt.Errorf("%s does not have an IP address of this machine", peerURL),
			hint.F("{ip address} lists them"))
	}
	edit, err := install.Readdress(m, gone.Old, to.Hostname())
	if err != nil {
		return false, err
	}
	err = s.Preview(func(p *term.Page) {
		p.Line("%s becomes %s in these files, whose present versions are kept:", gone.Old, to.Hostname())
		for _, file := range edit.Paths() {
			p.Line("  %s", file)
		}
	})
	if len(edit.Unsigned) > 0 {
		s.Warn("these certificates lack the new address, and their CA's key is not here: %s",
			strings.Join(edit.Unsigned, ", "))
	}
	if err != nil || s.Flags.DryRun {
		return false, err
	}
	err = s.Confirm(ctx, "Change them, and start etcd?")
	if err != nil {
		return false, err
	}
	err = edit.Execute(ctx)
	if err != nil {
		return false, err
	}
	noteOldAddress(s, gone.Old)
	return true, startReaddressed(ctx, s)
}

func noteOldAddress(s *command.Session, old string) {
	s.Note("clients elsewhere must use the new address instead of %s", old)
	if len(s.Machine().Part("kube-apiserver")) > 0 && s.Parent == nil { // that lists the tasks
		s.Note("so must Kubernetes' nodes and ConfigMaps: docs/restore/new-machines.md")
	}
}

func startReaddressed(ctx context.Context, s *command.Session) error {
	m := s.Machine()
	control := control.New(m)
	err := install.RestartKubelet(ctx, m, s.Note)
	for _, w := range append(m.Etcds, m.Parts...) {
		if err == nil && w.Kind == host.Unit {
			err = control.Relaunch(ctx, &w, s.Note, nil)
		}
	}
	err = errors.Join(err, s.Reconfigure())
	if err != nil {
		return err
	}
	access, err := s.Access()
	if err != nil {
		return err
	}
	// The plan explains an etcd that does not answer.
	serves, err := wait.Until(ctx, time.Second, startsWithin, func() (bool, error) {
		v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
		return err == nil && v.Agreed().Quorum, err
	})
	if err != nil || !serves {
		return err
	}
	return restartControlPlane(ctx, s)
}

// restartControlPlane waits for the API server first, since a kubelet without one replaces no pod. The member
// list must be updated whatever becomes of Kubernetes, so a failure is a warning.
func restartControlPlane(ctx context.Context, s *command.Session) error {
	m := s.Machine()
	var err error
	for _, w := range m.Part("kube-apiserver") {
		s.Note("waiting for %s", w.Label())
		err = errors.Join(err, awaitAPIServer(ctx, control.New(m), w, s.Note, readyWithin))
	}
	err = errors.Join(err, install.RestartStaleControlPlane(ctx, m, s.Note))
	if err != nil && ctx.Err() == nil {
		s.Alert("Kubernetes may not work at the new address: %v", err)
	}
	return ctx.Err()
}
