package recovery

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
)

// A standing is the state of a cluster whose other masters go on: its voters, by their signs of life.
type standing struct{ alive, dead []Member }

// standing returns false unless the voters that are left have a quorum. A machine without certificates can
// only count open ports, and looks again once it has its node kit.
func (s *scene) standing() (standing, bool) {
	voters, hasQuorum := s.store.Members, false
	isAlive := func(v Member) bool {
		listens := func(m Master) bool { return slices.Contains(m.Listening, v.Label()) }
		return s.sideOf(v) != nil || s.isAlive(v) || slices.ContainsFunc(s.masters, listens)
	}
	for _, side := range s.sides {
		if side.Quorum && !s.isForeignToStore(side) {
			voters, hasQuorum = side.Voters, true
		}
	}
	var st standing
	for _, v := range voters {
		if isAlive(v) {
			st.alive = append(st.alive, v)
		} else {
			st.dead = append(st.dead, v)
		}
	}
	return st, hasQuorum || (len(s.sides) == 0 && len(st.alive) > len(st.dead))
}

// readMove decides what a map of one member means. It names a successor if the others go on without that
// member, or have its successor already. Any other map asks for a restore.
func (s *scene) readMove() {
	st, goesOn := s.standing()
	isLeftOut := func(v Member) bool {
		hasMoved := hostOf(v.PeerURL) == s.Move.Address && len(st.alive) > 1
		return (v.Name == s.Move.Old && !hasMoved) || (s.isGone(v) && v.Name != s.Move.Old)
	}
	if s.Mapped && (!goesOn || slices.ContainsFunc(st.alive, isLeftOut)) {
		s.Move = Move{}
	}
	if s.Move == (Move{}) {
		return
	}
	s.Point, s.Mapped = "", false
	if m := s.successor(); m != nil && m.Blank {
		m.Self = Member{Name: s.Move.New, PeerURL: st.peerURL(s.Move)}
	}
}

// successor returns nil if this run does not reach the machine of the move.
func (s *scene) successor() *Master {
	i := slices.IndexFunc(s.masters, s.isSuccessor)
	if i < 0 {
		return nil
	}
	return &s.masters[i]
}

func (s *scene) isSuccessor(m Master) bool {
	at := s.Move.Address
	return at != "" && (slices.Contains(m.Addresses, at) || hostOf(m.Self.PeerURL) == at)
}

// replacedBy returns the entry of the member list whose place a master takes; the zero value if none.
func (s *scene) replacedBy(m Master, side Side) Member {
	listed := side.list()
	entry, isListed := find(listed, m.Self)
	if !isListed && s.isSuccessor(m) {
		entry, _ = find(listed, Member{Name: s.Move.Old})
	}
	return entry
}

// peerURL returns that of a move's old member, or else of any voter, at the new address.
func (st standing) peerURL(move Move) string {
	voters := slices.Concat(st.dead, st.alive)
	like, _ := find(voters, Member{Name: move.Old})
	u, err := url.Parse(cmp.Or(append([]Member{like}, voters...)...).PeerURL)
	if err != nil {
		return ""
	}
	u.Host = net.JoinHostPort(move.Address, cmp.Or(u.Port(), "2380"))
	return u.String()
}

// replaceDeadMaster gives an empty machine the place of a dead member, while the others have a quorum. Once
// the machine has its files, the rules for any master without data take over.
func (s *scene) replaceDeadMaster() (Choice, bool) {
	st, goesOn := s.standing()
	if !goesOn || s.Point != "" {
		return Choice{}, false
	}
	hasArrived := func(v Member) bool { return hostOf(v.PeerURL) == s.Move.Address }
	if s.Move != (Move{}) && !slices.ContainsFunc(st.alive, hasArrived) {
		return s.followMove(st)
	}
	isEmpty := func(m Master) bool { return m.Blank && m.Disk.State == NoData && !s.isGone(m.Self) }
	for _, m := range s.where(isEmpty) {
		hasUntriedKit := m.HasKit && !s.tried(RestoreKit, m.Host)
		isListed, ownKit := m.Self != Member{}, Move{Old: m.KitName, New: m.KitName, Address: m.Address}
		isMeant := s.HasCard || m.HasKit || m.Packaged != nil || len(s.withoutGone(st.dead)) > 0
		switch {
		case isListed && !m.HasKit && len(m.Sides) == 0: // only the host name is new
			return s.equipSuccessor(m, Move{Old: m.Self.Name, New: m.Self.Name, Address: m.Address}, st)
		case isListed, !isMeant:
		case len(st.dead) == 0 && hasUntriedKit && !has(st.alive, Member{Name: m.KitName}):
			// Its member was removed, so nobody else's place is free.
			if m.Address == "" {
				return Choice{}, false
			}
			return s.equipSuccessor(m, ownKit, st)
		default:
			return s.askReplaced(m, st), true
		}
	}
	return Choice{}, false
}

// vacancies returns the names whose place a machine can take: the dead voters, or else the masters that a
// person has removed.
func (s *scene) vacancies(st standing) (names []string) {
	dead := slices.DeleteFunc(slices.Clone(st.dead), func(v Member) bool {
		m := s.masterOf(v)
		return v.Name == "" || (m != nil && !s.isSuccessor(*m))
	})
	if len(dead) > 0 {
		return labels(dead)
	}
	names = labels(s.store.Members)
	if s.isNamedAfterMachines() {
		names = append(names, s.store.KitHosts...)
	}
	isVoter := func(name string) bool { return has(slices.Concat(st.alive, st.dead), Member{Name: name}) }
	return slices.Compact(slices.Sorted(slices.Values(slices.DeleteFunc(names, isVoter))))
}

// isNamedAfterMachines reports whether members have the names of their hosts, as kubeadm gives them.
func (s *scene) isNamedAfterMachines() bool {
	hasKit := func(m Member) bool { return slices.Contains(s.store.KitHosts, m.Name) }
	return slices.ContainsFunc(s.store.Members, hasKit)
}

func (s *scene) askReplaced(m Master, st standing) Choice {
	c := Choice{
		Order: Order{Action: AskReplaced}, On: []string{m.Host},
		Found: fmt.Sprintf("%s is an empty machine. %s have a quorum", m.Host, list(labels(st.alive))),
		Does:  "Make " + m.Host + " a member, with the data of the others. Nothing is restored.",
	}
	names := s.vacancies(st)
	if len(st.dead) > 0 {
		c.Found += ", and no answer comes from " + list(labels(st.dead))
		c.Loses = "The member that it replaces is removed, and cannot return with its data."
	} else if len(names) != 1 {
		// A kit's name does not say whether its member is still in the cluster.
		if len(names) == 0 && !s.isNamedAfterMachines() {
			names = slices.Clone(s.store.KitHosts)
		}
		if !slices.Contains(names, m.KitName) {
			names = append(names, m.KitName)
		}
		c.Does += " Name the master that was removed, or else this machine."
	}
	c.Found += "."
	var answers []hint.Text
	for _, old := range names {
		move := Move{Old: old, New: m.KitName, Address: cmp.Or(m.Address, "IP")}
		if len(s.store.KitHosts) > 0 && !s.isNamedAfterMachines() && !slices.Contains(s.store.KitHosts, old) {
			move.New = old
		}
		c.Moves = append(c.Moves, move)
		answers = append(answers, hint.F("{steward recover --map %s}", move.String()))
	}
	c.Next = hint.F("say whose place %s takes: %s", m.Host, hint.Join("; or: ", answers...))
	switch {
	case len(names) == 0:
		return s.askSilent(st.dead, c.Found)
	case len(names) == 1 && s.needsKubeadm(m, c.Moves[0]):
		return s.joinByKubeadm(m, c.Moves[0], st)
	case m.Address == "":
		return refusal(c.Found+" It has several addresses.", c.Next)
	}
	return c
}

// followMove checks the successor that a person has named.
func (s *scene) followMove(st standing) (Choice, bool) {
	m, move, vacant := s.successor(), s.Move, s.vacancies(st)
	wasRemoved := len(st.dead) == 0 && (move.Old == move.New || !s.isNamedAfterMachines())
	switch {
	case !slices.Contains(vacant, move.Old) && !wasRemoved && (m == nil || m.Blank):
		return refusal(fmt.Sprintf("The cluster has a quorum, and no dead member named %s.", move.Old),
			hint.F("leave --map out, to see the members that can be replaced")), true
	case has(st.alive, Member{Name: move.New}):
		return refusal(move.New+" is the name of a member that runs.", hint.Plain("choose another name in --map")), true
	case m == nil:
		c := s.elsewhere(fmt.Sprintf("The cluster has a quorum, so the machine at %s can join it.", move.Address))
		c.Next = hint.F("on that machine: %s",
			hint.F("{steward recover --card-file FILE --map %s}", move.String()).Elsewhere())
		return c, true
	case !m.Blank:
		return Choice{}, false
	}
	return s.equipSuccessor(*m, move, st)
}

// equipSuccessor gives an empty machine the files for reaching the members, or says how to get those.
func (s *scene) equipSuccessor(m Master, move Move, st standing) (Choice, bool) {
	switch {
	case s.needsKubeadm(m, move):
		return s.joinByKubeadm(m, move, st), true
	case s.mayHaveKit(m, move):
		return Choice{
			Order: Order{Action: RestoreKit}, On: []string{m.Host}, Moves: []Move{move},
			Found: fmt.Sprintf("%s is an empty machine, and takes the place of %s.", m.Host, move.Old),
			Does:  "Restore that master's node kit, with these names and addresses. Then make it a member.",
		}, true
	case len(m.Sides) == 0:
		return s.issueByHand(m, move, st), true
	}
	return Choice{}, false
}

// mayHaveKit reports whether a node kit is worth a try. Only the content of a kit names its member.
func (s *scene) mayHaveKit(m Master, move Move) bool {
	kits := s.store.KitHosts
	isLikely := slices.Contains(kits, move.Old) || (len(kits) > 0 && !s.isNamedAfterMachines())
	return isLikely && move.Address != "" && !s.tried(RestoreKit, m.Host)
}

// needsKubeadm reports whether only kubeadm can make a master of a machine. A node under a new name needs a
// Node object, with its labels and taints.
func (s *scene) needsKubeadm(m Master, move Move) bool {
	isStacked := m.HasKubeadm && m.Packaged == nil && (s.isNamedAfterMachines() || len(s.store.KitHosts) == 0)
	return isStacked && (!strings.EqualFold(m.KitName, move.Old) || !s.mayHaveKit(m, move))
}

// joinByKubeadm prints the steps in the order that kubeadm needs: kubeadm refuses to join beside a dead
// member. It copies only the CAs and the service account key (certsToTransfer in its phase copycerts), and
// advertises the address of the default route.
func (s *scene) joinByKubeadm(m Master, move Move, st standing) Choice {
	there := func(what string, command hint.Text) hint.Text {
		return hint.F("on %s, %s: %s", hostOf(st.alive[0].Label()), what, command.Elsewhere())
	}
	const manifest = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	var steps []hint.Text
	if has(st.dead, Member{Name: move.Old}) {
		steps = append(steps, there("remove the dead member", hint.F("{steward member remove %s}", move.Old)))
	}
	steps = append(steps,
		there("remove its node", hint.F("{kubectl delete node %s --ignore-not-found}", move.Old)),
		there("get a certificate key", hint.F("{kubeadm init phase upload-certs --upload-certs}")),
		there("get the join command", hint.F("{kubeadm token create --print-join-command --certificate-key KEY}")),
		there("list the API server's files", hint.F("{grep -e =/ -e path: %s}", manifest)),
		hint.F("copy those that you have added, such as the encryption configuration and the audit policy, to %s: "+
			"kubeadm brings only its own certificates and keys", m.Host),
		hint.F("on %s, type the join command, and add: --apiserver-advertise-address %s", m.Host,
			cmp.Or(move.Address, "IP")),
		hint.F("on %s, repeat any edits by hand of %s", m.Host, manifest),
		hint.F("on %s, start the backups: %s", m.Host, hint.F("{steward recover}")))
	return typed(m.Host+" is an empty machine, which kubeadm must join to the cluster.",
		"If "+move.Old+" is lost for good", steps, hint.Text{})
}

// issueByHand is for a machine that reaches no member, and gets no certificates from a node kit.
func (s *scene) issueByHand(m Master, move Move, st standing) Choice {
	found := fmt.Sprintf("%s is an empty machine, and the store has no node kit of %s.", m.Host, move.Old)
	if !strings.HasPrefix(st.alive[0].PeerURL, "https:") {
		return refusal(found+" No member answers it.",
			hint.F("name a member's client URL: {steward recover --map %s --endpoints URL}", move.String()))
	}
	isOfDead := func(u string) bool {
		return slices.ContainsFunc(st.dead, func(v Member) bool { return hostOf(v.PeerURL) == hostOf(u) })
	}
	endpoints := joinFlag(slices.DeleteFunc(slices.Clone(s.store.ClientURLs), isOfDead))
	files := conf.PlainCerts(conf.PlainCertDir)
	return typed(found, "To give it certificates", []hint.Text{
		hint.F("on a master that has the key of etcd's CA, or with --ca-key FILE: %s",
			hint.F("{steward tls issue --member %s --host %s --layout plain --out certs}", move.New, move.Address).
				Elsewhere()),
		hint.F("copy certs/%s%s from there to %[2]s on %[3]s, and make etcd's user their owner", move.New,
			conf.PlainCertDir, m.Host),
		hint.F("on %s: {steward recover --map %s --endpoints %s --cacert %s --cert %s --key %s}", m.Host,
			move.String(), cmp.Or(endpoints, "URL"), files.Admin.CA, files.Admin.Cert, files.Admin.Key),
	}, hint.Text{})
}

// moveOneByOne is for a store that cannot coordinate the masters of a restore.
func (s *scene) moveOneByOne(found string, moves []Move) Choice {
	_, gone := MapFlags(moves)
	flags := slices.Concat(s.PointFlags, []string{"--gone", joinFlag(gone)})
	var steps []hint.Text
	for _, move := range moves {
		steps = append(steps, hint.F("on %s: %s", move.Address,
			hint.F("{steward recover --card-file FILE --map %s %s}", move.String(), flags).Elsewhere()))
		flags = nil
	}
	return typed(found+" The store has no lock, so one master is restored, and the others join it.",
		"If the old masters are lost for good", steps, hint.Text{})
}
