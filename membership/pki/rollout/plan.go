package rollout

import (
	"cmp"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/internal/address"
	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
)

// The actions of the plans.
const (
	ActionRequest = "request"
	ActionSign    = "sign"
	ActionInstall = "install"
	ActionVerify  = "verify"

	ActionPrepare       = "prepare"
	ActionServe         = "serve"
	ActionSwitchClients = "switch-clients"
	ActionSwitchPeers   = "switch-peers"
	ActionAwaitClients  = "await-clients"
	ActionRequire       = "require"

	ActionTrust               = "trust"
	ActionInventory           = "inventory"
	ActionConfirmTrust        = "confirm-trust"
	ActionProbe               = "probe"
	ActionReconnect           = "reconnect"
	ActionConfirmCertificates = "confirm-certificates"
	ActionDistrust            = "distrust"
)

// actionTexts describe the actions to people.
var actionTexts = map[string]string{
	ActionRequest:             "create keys and signing requests",
	ActionSign:                "sign the requests",
	ActionInstall:             "swap in the new certificates",
	ActionVerify:              "verify every member and client with new connections",
	ActionPrepare:             "install the CA and the certificates",
	ActionServe:               "restart etcd with TLS beside plaintext",
	ActionSwitchClients:       "switch API servers, stewardd and etcdctl to TLS",
	ActionSwitchPeers:         "update the peer URL to https, and restart etcd",
	ActionAwaitClients:        "wait until no client uses plaintext",
	ActionRequire:             "restart etcd with mutual TLS only",
	ActionTrust:               "trust both CAs; restart etcd and API servers",
	ActionInventory:           "list the clients that have their own files",
	ActionConfirmTrust:        "confirm that those clients trust the new CA",
	ActionProbe:               "write as every known client, trusting the new CA only",
	ActionReconnect:           "restart etcd to end the older connections",
	ActionConfirmCertificates: "confirm that those clients have new certificates",
	ActionDistrust:            "remove the old CA; restart etcd and API servers",
}

// StepName returns the name of a party's first step with an action.
func StepName(action, party string) string { return action + "-" + party }

// New plans a change of a kind, with certificates from ca. It refuses a cluster that is not healthy.
func New(o membership.Origin, kind string, ca *pki.Authority, opts Options) (*plan.Plan, error) {
	c, warnings, err := o.Healthy()
	if err == nil && kind == Enable {
		err = checkServesBoth(c)
	}
	if err != nil {
		return nil, err
	}
	d := &draft{repeats: map[string]int{}, Basis: Basis{
		Options: opts, Kind: kind, ClusterID: c.ID, Members: MembersOf(c, o.View),
		CA: string(pki.EncodeCertificates(ca.Certificates()...)),
	}}
	parties := slices.Sorted(slices.Values(d.Machines()))
	if len(slices.Compact(slices.Clone(parties))) < len(parties) {
		return nil, fail.New(fail.Usage, fmt.Errorf("the names of the machines are not unique: %s",
			strings.Join(parties, ", ")), "pass --api-server only for machines without a member")
	}
	d.order = d.Machines()[:len(d.Members)]
	title := d.addSteps()
	basis, err := json.Marshal(d.Basis)
	if err != nil {
		return nil, err
	}
	return plan.New(plan.Plan{
		Kind: kind, Cluster: c.ID.String(), Made: o.View.At, MadeBy: o.Host, Basis: basis, Steps: d.steps,
		Title: fmt.Sprintf(title, term.Counted(len(d.Members), "member", "members"),
			cmp.Or(ca.Cert.Subject.CommonName, "without a name")),
		Warnings: slices.Concat(warnings, d.warnings(), d.earlierExpiry(o.View, ca)),
	})
}

// MembersOf returns the members by name, with the leader last.
func MembersOf(c *membership.Cluster, v *probe.View) (all []Member) {
	for _, m := range v.Agreed().Members {
		own, _ := c.Member(membership.ID(m.ID))
		all = append(all, Member{Spec: own.Spec, Endpoint: endpointOf(m, v)})
	}
	slices.SortFunc(all, func(a, b Member) int {
		switch c.Leader {
		case a.ID:
			return 1
		case b.ID:
			return -1
		}
		return strings.Compare(a.Name, b.Name)
	})
	return all
}

// endpointOf returns the URL that is most likely to lead every machine to a member.
func endpointOf(m probe.Member, v *probe.View) string {
	var local []string
	for _, url := range append(slices.Clone(m.ClientURLs), m.AtPeer()) {
		if slices.ContainsFunc(v.Answers,
			func(a probe.Answer) bool { return a.MemberID == m.ID && address.Same(a.Endpoint, url) }) {
			if !address.IsLoopback(url) {
				return url
			}
			local = append(local, url)
		}
	}
	return cmp.Or(append(local, m.ClientURLs...)...)
}

// A draft is a plan in the making. Each group of steps waits for the whole group before it.
type draft struct {
	Basis
	steps   []plan.Step
	last    []string       // the steps of the last group
	order   []string       // of the members in the next round of restarts
	repeats map[string]int // by the first name of a step
}

// addSteps returns the format of the plan's title.
func (d *draft) addSteps() string {
	machines := d.Machines()
	d.together(ActionRequest, machines...)
	d.together(ActionSign, d.Signer)
	defer d.together(ActionVerify, machines...)
	switch d.Kind {
	case Enable:
		if d.Unverified { // clients that pin the self-signed certificates need the CA first
			d.inTurn(ActionPrepare, machines...)
			d.confirm(ActionConfirmTrust)
		} else {
			d.together(ActionPrepare, machines...)
		}
		d.inTurn(ActionServe, d.round()...)
		d.inTurn(ActionSwitchClients, machines...)
		d.inTurn(ActionSwitchPeers, d.round()...)
		d.together(ActionProbe, machines...)
		d.inTurn(ActionAwaitClients, d.order...)
		d.inTurn(ActionRequire, d.round()...)
		return "enable mutual TLS on %s (CA %s)"
	case RotateLeaf:
		d.inTurn(ActionInstall, machines...)
		return "renew the certificates of %s (CA %s)"
	}
	d.inTurn(ActionTrust, append(d.round(), d.APIServers...)...)
	d.confirm(ActionConfirmTrust)
	d.inTurn(ActionInstall, machines...)
	d.together(ActionProbe, machines...)
	d.inTurn(ActionReconnect, d.round()...)
	d.confirm(ActionConfirmCertificates)
	for i, party := range d.round() {
		if i > 0 {
			d.together(ActionProbe, machines...)
		}
		d.together(ActionDistrust, party)
	}
	d.inTurn(ActionDistrust, d.APIServers...)
	return "rotate %s to the CA %s"
}

func (d *draft) confirm(action string) {
	if d.Covers(ClientSide) {
		d.together(ActionInventory, d.Machines()...)
		d.together(action, d.Signer)
	}
}

// round returns the order of a round of restarts. The leader is last, and hands over to the first member,
// which is last in the next round. So the leadership moves only once per round.
func (d *draft) round() []string {
	order := slices.Clone(d.order)
	slices.Reverse(d.order)
	return order
}

func (d *draft) inTurn(action string, parties ...string) {
	for _, party := range parties {
		d.together(action, party)
	}
}

func (d *draft) together(action string, parties ...string) {
	after := d.last
	d.last = nil
	for _, party := range parties {
		name := StepName(action, party)
		if d.repeats[name]++; d.repeats[name] > 1 {
			name = StepName(action+strconv.Itoa(d.repeats[name]), party)
		}
		d.steps = append(d.steps, plan.Step{
			Name: name, Party: party, Action: action, Text: actionTexts[action], After: after,
			Final: action == ActionRequire,
		})
		d.last = append(d.last, name)
	}
}

func (d *draft) warnings() (all []string) {
	switch {
	case d.Kind == RotateLeaf:
	case len(d.Members) == 1:
		all = append(all, "the only member restarts 3 times; writes stall for seconds each time")
	case len(d.Members) == 2:
		all = append(all, "2 members lose the quorum at each of 6 restarts; writes stall or fail")
	}
	if d.Kind != RotateLeaf && len(d.Members) > 1 && !d.NoHold {
		all = append(all, "nftables rules delay requests while the leadership moves (--no-hold)")
	}
	if d.Kind == RotateCA {
		all = append(all, "kubeadm and kubespray need the new CA's key afterwards (docs/operate/tls.md)")
	}
	if d.PeerPortShift != 0 {
		all = append(all, "the members keep their new peer ports, as in "+
			strings.Join(d.PeerURLs(d.Members[0], ActionRequire), ","))
	}
	return all
}

// earlierExpiry warns of an expiry that the operator may not expect: kubespray's certificates last 100 years.
func (d *draft) earlierExpiry(v *probe.View, ca *pki.Authority) []string {
	validity := cmp.Or(d.Validity, certs.Validity)
	expiry := v.At.Add(validity)
	caExpiry := slices.MinFunc(ca.Certificates(),
		func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
	switch {
	case d.ExternalCA:
		return nil
	case validity < 24*time.Hour: // 6m is easily typed for six months
		return []string{fmt.Sprintf("certificates will expire WITHIN A DAY: %s after signing (--validity)", validity)}
	case caExpiry.Before(expiry):
		return []string{"certificates will expire with their CA, on " + caExpiry.Format(time.DateOnly)}
	case d.Validity != 0:
		return nil
	case !d.Covers(ClientSide): // a survey does not see the peers' certificates
		return []string{fmt.Sprintf("certificates will expire by %s (--validity)", expiry.Format(time.DateOnly))}
	}
	for _, a := range v.Answers {
		if len(a.Certificates) > 0 && a.Certificates[0].NotAfter.After(expiry.AddDate(0, 1, 0)) {
			return []string{fmt.Sprintf("certificates will expire by %s, not %s (--validity)",
				expiry.Format(time.DateOnly), a.Certificates[0].NotAfter.Format(time.DateOnly))}
		}
	}
	return nil
}

// servesBoth has the first patch, by minor version, that serves plaintext and TLS on one port. Older ones
// mix their two servers up at random (etcd pulls 15517, 15518).
var servesBoth = map[int64]int64{4: 25, 5: 8}

// checkServesBoth refuses members that could cut their plaintext clients off in the step ActionServe.
func checkServesBoth(c *membership.Cluster) error {
	var old []string
	for _, m := range c.Members {
		plaintext := slices.ContainsFunc(m.ClientURLs, func(u string) bool { return strings.HasPrefix(u, "http:") })
		if m.Answer == nil || !plaintext {
			continue
		}
		v, err := semver.NewVersion(m.Answer.Version)
		if err == nil && v.Major == 3 && (v.Minor < 4 || v.Patch < servesBoth[v.Minor]) {
			old = append(old, fmt.Sprintf("%s runs %s", m.Name, v))
		}
	}
	if len(old) == 0 {
		return nil
	}
	return fail.Refused(fmt.Errorf("this etcd cannot serve plaintext and TLS on one port, and would cut clients off: %s",
		strings.Join(old, ", ")), "first upgrade etcd to at least 3.4.25 or 3.5.8 (docs/operate/members.md)")
}
