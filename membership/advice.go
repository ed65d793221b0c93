package membership

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// Advice names the next command for a cluster as it was seen. It names a change of members only if planning
// that very change from the same view succeeds, so it never advises what would be refused. Steps are
// separated by "; ", and a command is the last part of its step.
type Advice struct {
	origin  Origin
	cluster *Cluster // nil if the answers do not describe one cluster
}

// Advise returns the advice for a view. led is how long ago the leader changed (0: unknown): for a minute no
// change of members is advised.
func Advise(v *probe.View, p Place, led time.Duration) *Advice {
	c, err := Read(v)
	if err != nil {
		c = nil
	}
	return Origin{View: v, Place: p, LedSince: led}.advice(c)
}

func (o Origin) advice(c *Cluster) *Advice {
	return &Advice{cluster: c, origin: Origin{
		View: o.View, Place: o.Place, LedSince: o.LedSince, cluster: c, terse: true,
	}}
}

// ifAccepted returns a command if its plan can be made. reason, unless empty, is passed with --force.
func (a *Advice) ifAccepted(command hint.Text, reason string, try func(Origin) (plan.Plan, error)) hint.Text {
	o := a.origin
	o.Force = reason
	if _, err := try(o); err != nil {
		return hint.Text{}
	}
	if reason != "" {
		return hint.F("{%s --force %s}", command, reason)
	}
	return command
}

// who returns how a command names a member.
func (a *Advice) who(id uint64) string {
	if a.cluster == nil {
		return ID(id).String()
	}
	return a.cluster.argument(a.member(id))
}

func (a *Advice) replace(id uint64, reason string) hint.Text {
	return a.ifAccepted(hint.F("{steward member replace %s}", a.who(id)), reason,
		func(o Origin) (plan.Plan, error) { return o.Replace(Replacement{Who: ID(id).String()}) })
}

func (a *Advice) remove(id uint64, reason string) hint.Text {
	return a.ifAccepted(hint.F("{steward member remove %s}", a.who(id)), reason,
		func(o Origin) (plan.Plan, error) { return o.Remove(ID(id).String()) })
}

func (a *Advice) update(id uint64, to Address, command hint.Text) hint.Text {
	return a.ifAccepted(command, "",
		func(o Origin) (plan.Plan, error) { return o.Update(ID(id).String(), to, false) })
}

// member returns a member, or the zero value.
func (a *Advice) member(id uint64) (m Member) {
	if a.cluster != nil {
		m, _ = a.cluster.Member(ID(id))
	}
	return m
}

// reachAll is the advice for members that may well be in order, and cannot be asked from here.
var reachAll = hint.F("the cluster has a quorum, but not every member can be seen from here: use a machine that reaches all client URLs, or pass a URL of each member with --endpoints")

// isHidden reports whether a member may well be in order, although it does not answer here.
func (a *Advice) isHidden(id uint64) bool {
	return a.cluster != nil && a.origin.View.Standings()[id].IsHidden()
}

// Lost returns the command for a member that is permanently lost: its replacement, or its removal if the
// remaining members need repair first. Without one, the quorum is lost or something else comes first:
// [Advice.Next].
func (a *Advice) Lost(id uint64) hint.Text {
	if a.isHidden(id) {
		return hint.Text{}
	}
	if m := a.member(id); m.Name != "" && !m.Learner && !a.isForPods() {
		if command := a.replace(id, ""); !command.IsZero() {
			return command
		}
	}
	return a.remove(id, "")
}

// Differing returns the command for a member that answers and must start again without its data.
func (a *Advice) Differing(id uint64, reason string) hint.Text {
	if name := a.member(id).Name; a.isForPods() && name != "" {
		return host.RecoverInPod(name)
	}
	if a.member(id).Learner {
		return a.remove(id, "").Or(a.remove(id, reason))
	}
	return a.replace(id, "").Or(a.replace(id, reason)).Or(a.leadFirst(id)).Or(a.remove(id, reason))
}

// Promote returns the command that makes a learner a voter, unless it would be refused now.
func (a *Advice) Promote(id uint64) hint.Text {
	return a.ifAccepted(hint.F("{steward member promote %s}", a.who(id)), "",
		func(o Origin) (plan.Plan, error) { return o.Promote(ID(id).String()) })
}

// Remove returns the command that removes a member, unless it would be refused now.
func (a *Advice) Remove(id uint64) hint.Text { return a.remove(id, "") }

// Readvertise returns the command that gives a member a client URL by which every machine reaches it, unless
// it would be refused now.
func (a *Advice) Readvertise(id uint64) hint.Text {
	m := a.member(id)
	client := probe.Member{PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs}.AtPeer()
	return a.update(id, Address{PeerURLs: m.PeerURLs, ClientURLs: []string{client}},
		hint.F("{steward member update %s %s --client-url %s}", a.who(id), strings.Join(m.PeerURLs, ","), client))
}

// anyAddress stands for an address that the operator fills in. RFC 5737 reserves it for examples.
const anyAddress = "://192.0.2.1:2380"

// Readdress returns the command that tells the cluster a member's new address, a placeholder in capitals,
// unless it would be refused now.
func (a *Advice) Readdress(id uint64) hint.Text {
	scheme, _, _ := strings.Cut(cmp.Or(a.member(id).PeerURLs...), "://")
	return a.update(id, Address{PeerURLs: []string{scheme + anyAddress}},
		hint.F("{steward member update %s %s://ADDRESS:2380}", a.who(id), scheme))
}

// Grow returns the command that adds a voter on a new machine, whose address is a placeholder in capitals,
// unless it would be refused now. An only member on loopback is updated first.
func (a *Advice) Grow() hint.Text {
	if a.cluster == nil {
		return hint.Text{}
	}
	if a.isForPods() {
		return hint.Plain("raise the replicas")
	}
	scheme, name := "https", a.cluster.freeName()
	for _, m := range a.cluster.Members {
		if strings.HasPrefix(cmp.Or(m.PeerURLs...), "http://") {
			scheme = "http"
		}
	}
	add := a.ifAccepted(hint.F("{steward member add %s %s://ADDRESS:2380}", name, scheme), "",
		func(o Origin) (plan.Plan, error) {
			return o.Add(Newcomer{Name: name, PeerURL: scheme + anyAddress})
		})
	// A member at another port than the default is on loopback on purpose, and the new one may be, too.
	if update := a.cluster.leaveLoopback(); !update.IsZero() && !add.IsZero() &&
		strings.HasSuffix(a.cluster.Members[0].PeerURLs[0], ":2380") {
		return hint.F("first give this member its machine's address: %s; then: %s", update, add)
	}
	return add
}

// Next returns what to do first about the cluster as a whole, unless its members are in order.
func (a *Advice) Next() hint.Text {
	if a.cluster == nil {
		return hint.Text{}
	}
	if !a.cluster.model.State().CanCommit() {
		return a.Recover()
	}
	var learners, voters hint.Text
	for _, m := range a.cluster.Members {
		var next hint.Text
		switch id := uint64(m.ID); {
		case m.Answer != nil:
			next = a.Promote(id)
		case a.isHidden(id):
			next = reachAll
		case a.isForPods() && m.Name != "":
			next = hint.F("%s heals by itself once its pod runs: %s", m.Name, host.LogOfPod(m.Name))
		default:
			next = a.Lost(id)
		}
		if m.Learner {
			learners = learners.Or(next)
		} else {
			voters = voters.Or(next)
		}
	}
	return learners.Or(voters)
}

// instead returns the hint for a change that the simulation refuses: what to do first, or else what would
// make the change safe.
func (o Origin) instead(c *Cluster, safe string) hint.Text {
	if o.terse {
		return hint.Plain(safe)
	}
	return o.advice(c).Next().Or(hint.Plain(safe))
}

// Place is what a restore command on this machine needs. Empty fields have the usual values.
type Place struct {
	Name, PeerURL string // of the member on this machine
	DataDir       string
	// Flags are flags of `steward restore data-dir` that this machine's configuration lacks, such as
	// --identity.
	Flags string
	// Pods is nil unless the members run in pods, where steward has no master's files and units.
	Pods *host.Pods `json:"-"`
}

func (a *Advice) isForPods() bool { return a.origin.Place.Pods != nil }

// Recover returns what brings back a cluster without a quorum: starting the members that it lacks, or else
// restoring what is left as a cluster of one.
func (a *Advice) Recover() hint.Text {
	switch v := a.origin.View; {
	case v != nil && v.Agreed().Quorum:
		return reachAll
	case a.isForPods():
		return hint.F("bring the quorum back first: {steward health}")
	case a.cluster == nil && v != nil && len(v.Answering()) > 0 && v.Agreed().Members == nil:
		return hint.F("start etcd on the other members; if that is impossible, on the machine of %s, once etcd is stopped there: %s",
			v.Answering()[0].Endpoint, hint.F("{steward restore survivor}").Elsewhere())
	case a.cluster == nil:
		return a.restore(nil)
	}
	var silent []Member
	var survivor, learner *Member
	for i, m := range a.cluster.Members {
		switch {
		case m.Learner && m.Answer != nil:
			learner = &a.cluster.Members[i]
		case m.Learner:
		case m.Answer == nil:
			silent = append(silent, m)
		case survivor == nil || m.Answer.Applied > survivor.Answer.Applied:
			survivor = &a.cluster.Members[i]
		}
	}
	if len(silent) == 0 {
		return hint.Text{}
	}
	if survivor == nil {
		survivor = learner
	}
	s := a.cluster.model.State()
	lacks := max(s.Quorum-(s.Voters-len(silent)), 1)
	return hint.F("start etcd %s; if that is impossible: %s", a.cluster.whereToStart(silent, lacks),
		a.restore(survivor))
}

// whereToStart names the silent members, and how many of them must be started.
func (c *Cluster) whereToStart(silent []Member, lacks int) string {
	var where []string
	for _, m := range silent {
		if m.Name != "" {
			where = append(where, c.argument(m))
			continue
		}
		where = append(where, fmt.Sprintf("the machine of %s, where it has never run (%s)",
			cmp.Or(m.PeerURLs...), c.firstStart()))
	}
	if len(where) == lacks {
		return "on " + strings.Join(where, " and on ")
	}
	return fmt.Sprintf("on %d of these: %s", lacks, strings.Join(where, ", "))
}

// firstStart returns the flags with which etcd starts as a member that was added and has never run.
func (c *Cluster) firstStart() string {
	var initial []string
	for _, m := range c.Members {
		initial = append(initial, cmp.Or(m.Name, c.freeName())+"="+cmp.Or(m.PeerURLs...))
	}
	slices.Sort(initial)
	return fmt.Sprintf("--name=%s --initial-cluster-state=existing --initial-cluster=%s", c.freeName(),
		term.ShellWord(strings.Join(initial, ",")))
}

// restore returns how the cluster comes back from the data of the survivor, or from a backup if there is
// none. Where the machines do not say what their etcds are, it comes back as a cluster of one, which grows.
func (a *Advice) restore(survivor *Member) hint.Text {
	if survivor != nil {
		return hint.F("on the machine of %s, once etcd is stopped there: {steward restore survivor}",
			a.cluster.argument(*survivor)).Elsewhere()
	}
	p := a.origin.Place
	if p.Name != "" { // this machine's etcd is defined, and so it is on the others
		return hint.F("on one of the masters: {steward restore plan}")
	}
	dir, peer := cmp.Or(p.DataDir, "/var/lib/etcd"), cmp.Or(p.PeerURL, "https://ADDRESS:2380")
	byHand := hint.F("{steward restore data-dir --data-dir %s --name NAME --initial-cluster NAME=%s --initial-advertise-peer-urls %s}",
		dir, peer, peer)
	return hint.F("on an empty master, after pasting its recovery card: {steward restore plan}; if you start etcd yourself, on the machine of NAME, once etcd is stopped everywhere and %s renamed: %s",
		term.ShellWord(dir), hint.Join(" ", byHand, hint.Plain(p.Flags))).Elsewhere()
}

var plainName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// argument returns a member's name for a command, or its ID if the name is not unique or not one word for a
// shell. Members choose their names freely.
func (c *Cluster) argument(m Member) string {
	n := 0
	for _, x := range c.Members {
		if x.Name == m.Name {
			n++
		}
	}
	if n == 1 && plainName.MatchString(m.Name) && m.Name != Operator {
		return m.Name
	}
	return m.ID.String()
}

var numbered = regexp.MustCompile(`^(.*?)([0-9]{1,3})$`)

// freeName proposes the name of a further member: the next number, if the names are numbered.
func (c *Cluster) freeName() string {
	prefix, highest, width := "", -1, 0
	for _, m := range c.Members {
		if m.Name == "" {
			continue
		}
		parts := numbered.FindStringSubmatch(m.Name)
		if parts == nil || highest >= 0 && parts[1] != prefix || !plainName.MatchString(m.Name) {
			return "NAME"
		}
		n, _ := strconv.Atoi(parts[2]) // three digits
		prefix, highest, width = parts[1], max(highest, n), len(parts[2])
	}
	if highest < 0 {
		return "NAME"
	}
	return fmt.Sprintf("%s%0*d", prefix, width, highest+1)
}
