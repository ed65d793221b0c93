package membercmd

import (
	"context"
	"net"
	"net/url"
	"strings"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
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
