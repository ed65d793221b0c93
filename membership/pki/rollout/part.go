package rollout

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
	"etcd-steward/membership/pki/clients"
	"etcd-steward/membership/rolling"
)

// A Part is one party of a plan on this machine, with the background work that lasts as long as the command.
type Part struct {
	site   *Site
	runner *plan.Runner
	plan   *plan.Plan
	basis  *Basis
	party  string
	pace   Pace
	record *record

	// secure reports that this machine's clients have been switched to TLS. Its own connections follow them,
	// since the other machines wait for plaintext clients to leave.
	secure atomic.Bool

	canary   *canary
	quiet    *rolling.MoveSession // nil without a member
	observer *clients.Observer    // likewise
	observed time.Time            // since when
	siblings []*Part
}

// Join prepares a runner for a party of an open plan: it sets the runner's actions. The caller
// closes the part.
func (s *Site) Join(ctx context.Context, r *plan.Runner, pl *plan.Plan, party string) (*Part, error) {
	b, err := BasisOf(pl)
	if err != nil {
		return nil, err
	}
	st, err := r.State(ctx, pl)
	if err != nil {
		return nil, err
	}
	p := &Part{site: s, runner: r, plan: pl, basis: b, party: party, pace: cmp.Or(s.Pace, normalPace)}
	switched := st.Steps[StepName(ActionSwitchClients, party)]
	p.secure.Store(switched != nil && switched.Mark == plan.DoneOK)
	rolling.Actions[*job]{
		Steps: actions(), Poll: p.pace.Poll, Begin: p.beginStep, End: p.endStep,
		Resume: hint.F("resume with: %s; or undo it with: {steward plan rollback %s}", Command(pl.Kind), pl.ID),
	}.Install(r)
	if p.record, err = loadRecord(p.recordPath()); err != nil || p.record == nil || st.Phase.Finished() {
		return p, err
	}
	p.startBackground()
	return p, nil
}

func (p *Part) recordPath() string {
	return filepath.Join(p.runner.Dir, p.plan.ID, "tls-"+p.party+".json")
}

func (p *Part) startBackground() {
	p.canary = startCanary(p.key("canary"), p.access(), p.site.Say)
	if _, ok := p.basis.MemberOf(p.party); !ok {
		return
	}
	p.observer, p.observed = clients.Observe(p.site.Control.Machine, p.record.Ports), time.Now()
	if p.basis.Kind != RotateLeaf {
		p.startSession(p.record.Ports)
	}
	for _, s := range p.record.Siblings {
		p.siblings = append(p.siblings, p.siblingPart(s))
	}
}

func (p *Part) startSession(ports []int) {
	member, _ := p.basis.MemberOf(p.party)
	p.quiet = rolling.StartMoveSession(rolling.MoveOptions{
		Plan: p.plan.ID, Member: uint64(member.ID), Ports: ports, Say: p.site.Say,
		Off: p.basis.NoHold, Access: func() (probe.Access, error) { return p.access(), nil },
	})
}

// key returns a key in etcd that only this party writes.
func (p *Part) key(use string) string { return "/steward/tls/" + use + "/" + p.party }

// Close ends the background work.
func (p *Part) Close() {
	if p.quiet != nil {
		p.quiet.Close()
	}
	if p.observer != nil {
		p.observer.Close()
	}
	for _, s := range p.siblings {
		s.Close()
	}
	if p.canary != nil {
		p.canary.close()
	}
}

// setSecure moves this process's own connections to TLS, or back.
func (p *Part) setSecure(on bool) {
	if p.secure.Swap(on) != on {
		p.canary.reconnect(p.access())
	}
}

// A job is a step that is being done or undone, on the machine as it is at its beginning.
type job struct {
	*Part
	rolling.Task
	here *machine
}

// tag marks the files that the step replaces.
func (j *job) tag() string { return j.plan.ID + "-" + j.Step.Action }

type step = func(context.Context, *job) error

func actions() map[string]rolling.Step[*job] {
	return map[string]rolling.Step[*job]{
		ActionRequest: {Do: request},
		ActionSign:    {Do: sign},
		ActionInstall: {Do: install, Undo: uninstall},
		ActionVerify:  {Do: verify},

		ActionPrepare:       {Do: prepare, Undo: unprepare},
		ActionServe:         {Do: reconfigure, Undo: stopServing},
		ActionSwitchClients: {Do: switchClients, Undo: switchClientsBack},
		ActionSwitchPeers:   {Do: switchPeers, Undo: reconfigure},
		ActionAwaitClients:  {Do: awaitClients},
		ActionRequire:       {Do: requireTLS},

		ActionTrust:               {Do: trust, Undo: restoreBundles},
		ActionInventory:           {Do: inventory},
		ActionConfirmTrust:        {Do: confirm(StatementTrusting), Undo: confirmRollback},
		ActionProbe:               {Do: probeAll},
		ActionReconnect:           {Do: reconnect},
		ActionConfirmCertificates: {Do: confirm(StatementCertified)},
		ActionDistrust:            {Do: distrust, Undo: restoreBundles},
	}
}

func (p *Part) beginStep(t rolling.Task) (*job, error) {
	here, err := p.site.detect(p.basis, p.party)
	if err != nil {
		return nil, err
	}
	if p.record == nil && here.changes && t.Step.Action != ActionRequest {
		return nil, fail.Refused(fmt.Errorf("%s is missing: party %s did not begin on this machine",
			p.recordPath(), p.party), hint.F("find its machine: {steward plan status %s}", p.plan.ID))
	}
	return &job{Part: p, Task: t, here: here}, nil
}

func (p *Part) endStep() error {
	if p.canary == nil {
		return nil
	}
	return p.saveRecord()
}

func (p *Part) saveRecord() error {
	p.record.Canary.add(p.canary.take())
	return p.record.save(p.recordPath())
}

const maxRecord = 8 << 20

// A record is what a machine had before a plan, and what the plan changes there. It is kept beside the
// journal, because half-changed files no longer tell. Only Requests, Restarted and Canary change after the
// first step.
type record struct {
	// Layout has all pairs of the machine, and Renewed those that the plan replaces.
	Layout  certfile.Layout `json:"layout"`
	Renewed certfile.Layout `json:"renewed"`
	// Bundles has the content of the CA files that were in use, by path.
	Bundles map[string]certificates `json:"bundles"`
	// Rewritten are the CA files that the plan changes.
	Rewritten []string `json:"rewritten"`
	// Issuers are the CAs in those files that vouch for the replaced certificates.
	Issuers certificates `json:"issuers"`
	// OldKeys are the files with their keys.
	OldKeys  []string  `json:"old_keys"`
	Siblings []sibling `json:"siblings"`
	// PeerBundle is the CA file for peers.
	PeerBundle string `json:"peer_bundle"`
	// SelfSigned is the member's certificate from peer-auto-tls.
	SelfSigned certificates `json:"self_signed"`
	// Anonymous reports that the member served TLS to clients without certificates.
	Anonymous bool  `json:"anonymous"`
	Ports     []int `json:"ports"` // for clients
	// Etcd has the changes of etcd's settings by action, and APIServers those of API servers by name.
	Etcd       map[string]Settings `json:"etcd"`
	APIServers map[string]Settings `json:"api_servers"`
	// Rejected are the addresses that etcd rejected even before the plan.
	Rejected []string `json:"rejected"`

	// Requests are those for Renewed, in DER.
	Requests [][]byte `json:"requests"`
	// Restarted are the actions that may have changed the running etcd.
	Restarted []string    `json:"restarted"`
	Canary    CanaryCount `json:"canary"`
}

// loadRecord returns nil if there is none.
func loadRecord(path string) (*record, error) {
	text, err := rootdir.ReadFile(path, maxRecord)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	r := new(record)
	if err == nil {
		err = json.Unmarshal(text, r)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return r, nil
}

func (r *record) save(path string) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, text, 0o600)
}

// certificates are written as PEM in JSON.
type certificates []*x509.Certificate

// MarshalText implements encoding.TextMarshaler.
func (c certificates) MarshalText() ([]byte, error) { return pki.EncodeCertificates(c...), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *certificates) UnmarshalText(text []byte) (err error) {
	if *c = nil; len(text) > 0 {
		*c, err = pki.ParseCertificates(text)
	}
	return err
}

// with returns a copy that also has more.
func (c certificates) with(more ...*x509.Certificate) certificates {
	all := slices.Clone(c)
	for _, cert := range more {
		if !slices.ContainsFunc(all, cert.Equal) {
			all = append(all, cert)
		}
	}
	return all
}

// hasKeyOf reports whether cert, or a renewal of it, is among the certificates.
func (c certificates) hasKeyOf(cert *x509.Certificate) bool {
	return slices.ContainsFunc(c, func(own *x509.Certificate) bool { return pki.HasKey(own, cert.PublicKey) })
}

// issuersOf returns the certificates that have signed a chain, or one of its issuers. Dates do not count.
func (c certificates) issuersOf(chain certificates) (found certificates) {
	for i := 0; i < len(chain); i++ {
		for _, ca := range c {
			if chain[i].CheckSignatureFrom(ca) == nil {
				found, chain = found.with(ca), chain.with(ca)
			}
		}
	}
	return found
}
