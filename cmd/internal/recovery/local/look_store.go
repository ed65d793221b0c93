package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/operation/members"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

// storeWithin bounds each question to the store. A stopped etcd can often be repaired without it.
const storeWithin = time.Minute

// readStore describes the default restore point, and what this machine lacks to restore it.
func (l *look) readStore(ctx context.Context) examiner.StoreFacts {
	ctx, cancel := context.WithTimeout(ctx, storeWithin)
	defer cancel()
	facts := examiner.Store(ctx, l.quiet, examiner.OrCopy)
	l.known = append(l.known, facts.ClientURLs...)
	facts.ExplainEmptiness(l.Session)
	s, encryption := &facts.Store, l.Config.Encryption
	s.NeedsIdentity = s.Configured && !encryption.None && encryption.IdentityFile == ""
	isRefused := errors.Is(facts.Err, store.BadCredentials) || errors.Is(facts.Err, store.Denied)
	s.NeedsKeys = isRefused && !l.hasKeys() && !l.hasPersonsKeys() &&
		store.AbilitiesOfURL(l.Config.Store).Settings != store.AzureBlock
	recipients, _ := l.Config.Recipients() // a step reports the error
	for _, r := range recipients {
		key, isPrinted := r.(fmt.Stringer)
		if isPrinted {
			s.NewRecipients = append(s.NewRecipients, key.String())
		}
	}
	if facts.Point == nil {
		return facts
	}
	// An older snapshot stands in only together with the log, which has the recipients of new backups.
	s.Recipients = slices.DeleteFunc(facts.Point.Recipients(), func(key string) bool {
		return !slices.Contains(facts.Point.Snapshot.Object.Recipients, key) &&
			len(s.NewRecipients) > 0 && !slices.Contains(s.NewRecipients, key)
	})
	data, err := facts.Repo.Data(ctx, facts.Point.Snapshot, 0, 1)
	s.WriteOnly = errors.Is(err, store.Denied)
	if err == nil {
		_ = data.Close()
	}
	return facts
}

// hasPersonsKeys reports whether this look has S3 keys that the person has lent or exported.
func (l *look) hasPersonsKeys() bool { return cmp.Or(l.Sources.Keys.ID, ExportedKeys().ID) != "" }

// hasKeys reports whether stewardd has S3 keys on this machine.
func (l *look) hasKeys() bool {
	return setup.Machine{Root: "/"}.StoredKeys().ID != "" || l.Config.S3.AccessKeyIDFile != ""
}

// findNewSite says what a machine without data has for taking the place of an old master.
func (l *look) findNewSite(ctx context.Context) {
	f := &l.facts
	if !f.NeedsKit() || len(l.quiet.Repos) == 0 {
		return
	}
	hosts, err := kit.StoreOf(l.quiet.Repos[0].Documents()).Hosts(ctx)
	f.Store.KitHosts, f.Store.KitStatus = hosts, fact.Found(len(hosts) > 0)
	if err != nil {
		f.Store.KitStatus = fact.Failed(err)
	}
	f.HasKit = f.Blank && slices.Contains(f.Store.KitHosts, session.Hostname())
	f.Addresses = ownAddresses()
	f.Address = ownAddress(f.Store.Members, f.Addresses)
}

// ownAddress returns the address that this machine would use towards the old masters, or else its only one.
func ownAddress(old []recovery.Member, all []string) string {
	for _, m := range old {
		peer, err := url.Parse(m.PeerURL)
		if err != nil || net.ParseIP(peer.Hostname()) == nil {
			continue
		}
		source := address.Source(peer.Hostname())
		if source.IsGlobalUnicast() {
			return source.String()
		}
	}
	if len(all) != 1 {
		return ""
	}
	return all[0]
}

func ownAddresses() (all []string) {
	own, _ := net.InterfaceAddrs() // without them, a person fills the address in
	for _, a := range own {
		prefix, err := netip.ParsePrefix(a.String())
		if err == nil && prefix.Addr().IsGlobalUnicast() {
			all = append(all, prefix.Addr().String())
		}
	}
	return all
}

// planStores returns where plans are kept. Without a store, restores and changes of members each have a
// directory.
func (l *look) planStores() []string {
	urls := []string{l.quiet.Config.Store}
	last := planner.LastLocalStore(l.StateDir())
	if l.Config.Store == "" && last != "" {
		urls = append(urls, planner.StoreURL(last))
	}
	return urls
}

// findPlans finds the unfinished plan, and the restore that this machine has just been through.
func (l *look) findPlans(ctx context.Context) {
	f := &l.facts
	if f.Store.State == fact.Unread && len(l.quiet.Repos) == 0 {
		f.PlanStatus = fact.Status{Why: f.Store.Problem}
		return
	}
	ctx, cancel := context.WithTimeout(ctx, storeWithin)
	defer cancel()
	var failure error
	for _, url := range l.planStores() {
		failure = cmp.Or(l.findPlanIn(ctx, url), failure)
	}
	f.PlanStatus = fact.Found(f.Plan != nil)
	if failure != nil && f.Plan == nil {
		f.PlanStatus = fact.Failed(failure)
	}
}

func (l *look) findPlanIn(ctx context.Context, url string) error {
	s, cfg := l.quiet.Silent(), *l.quiet.Config
	cfg.Store = url
	s.Config = &cfg
	all, err := plans.Find(ctx, s)
	switch {
	case err != nil && l.Config.Store == "" && (s.Config.Store == "" || errors.Is(err, store.NoBucket)):
		return nil // no plan was ever made here, or its directory is gone
	case err != nil:
		return err
	}
	var p *plan.Plan
	current, err := all.Store.Current(ctx)
	if current.Status != nil {
		p, err = all.Store.Load(ctx, current.ID)
	}
	l.findPlanned(ctx, all, p, current.Status)
	if err != nil || p == nil {
		return err
	}
	found := &recovery.Plan{ID: p.ID, Kind: recovery.OtherPlan, Title: p.Title, By: p.MadeBy}
	switch {
	case current.Status.Phase == plan.RollingBack:
	case p.Kind == cluster.Kind:
		l.findRestored(p, current.Status)
		l.describeRestore(found, p, current.Status)
		l.describeConsent(ctx, found, all, p, current.Status)
	case current.Open && (members.Kind{}).Owns(p.Kind):
		describeChange(found, p, current.Status, all.Store.Machine)
	}
	if current.Open || found.Mine {
		l.facts.Plan = found
	}
	return nil
}

func isPartDone(st *plan.Status, party string) bool {
	return slices.ContainsFunc(st.Parties, func(p plan.PartyStatus) bool {
		return p.Party == party && len(p.Steps) > 0 && p.Steps[len(p.Steps)-1].Mark == plan.DoneOK
	})
}

func (l *look) describeRestore(found *recovery.Plan, p *plan.Plan, st *plan.Status) {
	b, err := cluster.BasisOf(p)
	if err != nil {
		return
	}
	found.Kind, found.Revision = recovery.RestorePlan, int64(b.NewRevision)-b.Bump
	found.Snapshot, found.Made = restorationOf(b, st).Snapshot, p.Made
	found.IsRecent = time.Since(p.Made) < time.Hour
	party, err := restores.NodeOf(l.Session).MemberHere(p)
	if err != nil {
		return
	}
	found.Leads = party == p.Parties()[0]
	found.Awaited = slices.DeleteFunc(p.Parties(), func(party string) bool {
		return isPartDone(st, party) || slices.Contains(st.Behind(), party)
	})
	isDone := st.Phase == plan.Done
	found.Late = isDone && slices.Contains(st.Behind(), party)
	// The command that ended the plan was killed before it had forgotten the plan's keys.
	hasKeys := cluster.HasOneTimeIdentity(filepath.Join(l.StateDir(), "plans", p.ID))
	isUntidy := isDone && len(st.Behind()) == 0 && hasKeys
	found.Mine = (!st.Finished && (found.Leads || !isPartDone(st, party))) || found.Late || isUntidy

	restored, disk := recovery.ID(uint64(b.ClusterID)), l.facts.Disk
	isRecent := isDone && st.Authenticated && time.Since(st.Changed) < time.Hour
	if isRecent && disk.Cluster == restored && disk.Revision >= int64(b.NewRevision) {
		l.facts.JustRestored = restored
	}
}

// describeConsent says whether a restore was given up before it stopped anything, and what was confirmed.
func (l *look) describeConsent(ctx context.Context, found *recovery.Plan, all *plans.Plans, p *plan.Plan,
	st *plan.Status,
) {
	hasStopped := false
	for _, party := range st.Parties {
		isFence := func(s plan.StepStatus) bool {
			return s.Name == cluster.StepName(cluster.Fence, 0, party.Party) && s.Mark != ""
		}
		hasStopped = hasStopped || slices.ContainsFunc(party.Steps, isFence)
		if party.Machine.Host != "" {
			found.Begun = append(found.Begun, party.Machine.Host)
		}
	}
	if len(found.Begun) == 0 {
		found.Begun = []string{p.MadeBy}
	}
	found.Dormant = !hasStopped && !st.Finished && !all.Store.IsRunning(ctx, p, p.Parties()[0], found.Leads)
	consent := planner.ReadConsent(l.StateDir(), p.ID)
	found.Confirmed = consent.Revision
	found.Points = []string{consent.Point}
	if id, asked := marksOf(l.Session).plan(); id == p.ID { // only the mark tells that a file was replaced
		found.Points = []string{asked.Typed, asked.Resolved}
	}
}

func describeChange(found *recovery.Plan, p *plan.Plan, st *plan.Status, here plan.Machine) {
	b, err := membership.BasisOf(*p)
	if err != nil {
		return
	}
	found.Kind = recovery.MemberPlan
	found.Leads = slices.ContainsFunc(st.Parties, func(party plan.PartyStatus) bool {
		isUnclaimed := party.Machine == plan.Machine{} && p.MadeBy == session.Hostname()
		return party.Party == membership.Operator && (party.Machine == here || isUnclaimed)
	})
	joins := b.Adds != nil && address.CheckHere(b.Adds.PeerURL) == nil
	if joins {
		found.Adds = recovery.Member{Name: b.Adds.Name, PeerURL: b.Adds.PeerURL}
		found.Adds.ID = recovery.ID(uint64(b.Removes))
	}
	found.Mine = found.Leads || (joins && !isPartDone(st, b.Adds.Name))
}

// restoredFor is how long a repeated command means the same restore. A nightly job gets a new one.
const restoredFor = 12 * time.Hour

func restorationOf(b cluster.Basis, st *plan.Status) *recovery.Restoration {
	r := &recovery.Restoration{
		Cluster: recovery.ID(uint64(b.ClusterID)), Revision: int64(b.NewRevision) - b.Bump, Done: st.Changed,
	}
	if b.Revision == 0 {
		r.Snapshot = string(b.Snapshot)
	}
	return r
}

// findRestored notes a restore that has ended, with the request if it was planned here.
func (l *look) findRestored(p *plan.Plan, st *plan.Status) {
	b, err := cluster.BasisOf(p)
	if err != nil || st.Phase != plan.Done || time.Since(st.Changed) > restoredFor {
		return
	}
	l.facts.Restored = restorationOf(b, st)
	if id, asked := marksOf(l.Session).plan(); id == p.ID {
		l.facts.Restored.Typed, l.facts.Restored.Resolved = asked.Typed, asked.Resolved
	}
}

// findJoined notes that this master was given a file, and has joined the master that had restored it.
func (l *look) findJoined() {
	if id, asked := marksOf(l.Session).plan(); id == byRejoin {
		l.facts.Restored = &recovery.Restoration{Cluster: l.facts.Disk.Cluster, Typed: asked.Typed}
	}
}

// findPlanned reads the restores that the marks name. They may have been rolled back. p and st are of the
// newest plan, or nil.
func (l *look) findPlanned(ctx context.Context, all *plans.Plans, p *plan.Plan, st *plan.Status) {
	by, isChanged := marksOf(l.Session).read(changedMark)
	if isChanged && !slices.Contains([]string{"", byRejoin, byCard, byOther}, by) {
		st, err := all.Store.Status(ctx, by)
		l.isRolledBack = l.isRolledBack || (err == nil && st.Phase == plan.RolledBack)
	}
	id, asked := marksOf(l.Session).plan()
	if id != "" && (p == nil || p.ID != id) { // one that cannot be read stays nil
		p, _ = all.Store.Load(ctx, id)
		st, _ = all.Store.Status(ctx, id)
	}
	if id == "" || p == nil || st == nil || st.Phase != plan.Done {
		return
	}
	l.findRestored(p, st)
	b, err := cluster.BasisOf(p)
	// Release 0.6.0 has left the mark of a change empty.
	if err != nil || !isChanged || (by != id && by != "") || l.facts.Disk.Cluster != recovery.ID(uint64(b.ClusterID)) {
		return
	}
	u := &l.facts.Unfinished
	u.Planned, u.Point = true, asked.Typed
	u.HasMoved = b.Moved && len(st.Behind()) == 0 && len(l.machine.Part("kube-apiserver")) > 0
	u.Verify = u.HasMoved || restores.CanVerify(l.Session, b, st)
}

// findUnfinished says what an earlier step has left to do.
func (l *look) findUnfinished(ctx context.Context) {
	u := &l.facts.Unfinished
	_, u.Changed = marksOf(l.Session).read(changedMark)
	u.Changed = u.Changed && !l.isRolledBack
	l.findNewAddress()
	if l.facts.Blank && l.Config.Trust.RosterKey != "" && len(l.quiet.Repos) > 0 && l.facts.Store.Problem == "" {
		bounded, cancel := context.WithTimeout(ctx, storeWithin)
		defer cancel()
		u.NeedsCode = setup.MustJoin(bounded, l.Config, l.quiet.Repos[0])
	}
	if !u.Changed || l.Config.Store == "" || l.facts.Blank {
		return
	}
	daemon := plans.FindDaemonTask(ctx, l.quiet)
	u.DaemonDown, u.NeedsCode = !daemon.IsDone(), daemon.NeedsCode()
	// If this look had no keys either, the machine has a role or a profile.
	u.NeedsKeys = u.DaemonDown && !daemon.ByHand && !l.hasKeys() && l.hasPersonsKeys() &&
		store.AbilitiesOfURL(l.Config.Store).Settings == store.S3Block
	l.findURLs(ctx)
}
