package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/datadir"
)

// Look returns what this machine knows. It changes nothing.
func (m *Machine) Look(ctx context.Context, secrets Secrets) (facts recovery.Master, err error) {
	if os.Geteuid() != 0 && host.InPod() {
		return facts, fail.New(fail.Usage, errors.New("no member runs behind steward in this container"),
			hint.F("type it in the pod of one, which {steward health} names: %s", host.RecoverInPod("MEMBER")))
	}
	if os.Geteuid() != 0 {
		return facts, fail.New(fail.Usage, errors.New("recover needs root"),
			hint.F("run it with sudo; or from here: {steward recover --ssh HOSTS}"))
	}
	_, err = setup.Machine{Root: "/"}.ShareProxy() // ssh and sudo drop the person's variables
	if err != nil {
		return facts, err
	}
	s, err := m.using(secrets).Session()
	if err != nil {
		return facts, err
	}
	l := &look{Session: s, quiet: s.Silent(), machine: s.Machine(), known: slices.Clone(m.Known)}
	l.unattended = m.Unattended
	err = l.gather(ctx)
	return l.facts, err
}

// A look gathers the facts once.
type look struct {
	*session.Session
	// quiet is for the store. The step that follows repeats its warnings.
	quiet   *session.Session
	machine *host.Machine
	own     *host.Workload // nil if there is none
	facts   recovery.Master
	// start is the latest of that etcd, and ended its error.
	start diagnosis.Start
	ended *host.Cause
	// doubt is that about an etcd that runs.
	doubt examiner.Doubt
	// isRolledBack reports that the change in the marks was a restore, and has been taken back.
	isRolledBack bool
	// access is that with which the members were asked.
	access probe.Access
	// blind is why no member can be asked; nil if they can.
	blind error
	// known are the client URLs that the disk and the store have of other members.
	known      []string
	unattended bool
}

func (l *look) gather(ctx context.Context) (err error) {
	if cl, _ := l.Cluster(); cl.Absent() != nil {
		return cl.Absent()
	}
	if len(l.machine.Etcds) > 0 {
		l.own, err = l.machine.Named(l.EtcdName())
	}
	if err != nil && l.machine.HasMember() {
		return err
	}
	store := l.readStore(ctx)
	if l.findStart(ctx); ctx.Err() != nil { // without systemd's answer, a running etcd seems to be down
		return context.Cause(ctx)
	}
	data := l.readDisk(ctx, l.start.PID > 0)
	store.Redate(ctx, l.machine.Path(data.Dir), &data)
	founding := l.findDoubt(ctx, store.History)
	in, err := l.examine(ctx)
	if err != nil {
		return err
	}
	if l.unattended {
		in.View.SetSnapshots(nil)
	}
	l.facts = recovery.Observe(in, l.CompleteFindings(health.Judge(in)))
	f := &l.facts
	if in.Backup != nil && in.Backup.IsMisdated {
		founding = examiner.Founding{}
	}
	f.Host = session.Hostname()
	f.Store = store.Store
	f.CardUnwritten = l.Config.FromCard()
	f.Running = l.start.PID != 0
	f.Disk = data
	store.CompareRunning(ctx, l.access, in.View, f, founding.At)
	if f.Login != nil {
		f.Login.Missing = l.access.Username == ""
	}
	l.findSelf(ctx, in)
	l.findLayout(in)
	l.findCauses(ctx, in)
	if l.blind != nil && f.Obstacle == nil { // otherwise the same file keeps etcd from starting
		return l.blind
	}
	if f.Disk.State == recovery.InUse {
		f.Disk.Founded, f.Disk.IsYoung = founding.At, founding.IsYoung()
	}
	l.findNewSite(ctx)
	if f.NeedsKit() {
		f.Store.ClientURLs = slices.DeleteFunc(store.ClientURLs, address.IsLoopback)
	}
	err = l.findFormer(ctx, in.View)
	if err != nil {
		return err
	}
	l.findPlans(ctx)
	l.findJoined()
	l.findUnfinished(ctx)
	l.findOtherEtcds()
	return ctx.Err()
}

func (l *look) findStart(ctx context.Context) {
	if l.own != nil {
		l.start = diagnosis.Settled(ctx, control.New(l.machine), l.own)
		l.ended = l.start.Ended(ctx)
	}
}

// examine asks every member that anything here knows of. This machine's own etcd may be of another cluster
// than the others, and then leads to none of them.
func (l *look) examine(ctx context.Context) (health.Input, error) {
	access, err := l.ReadAccess()
	if err != nil && l.machine.HasMember() && !restores.NodeOf(l.Session).IsKitUnfinished() {
		l.blind = err
	}
	if err != nil { // its certificates are yet to come
		access = probe.Access{Endpoints: []string{"http://127.0.0.1:2379"}}
	}
	l.access = access
	wide := access
	wide.Others = nil
	wide.Endpoints = slices.Concat(access.Endpoints, slices.DeleteFunc(l.known, func(u string) bool {
		isSecure := strings.HasPrefix(u, "https://")
		return isSecure != (access.TLS != nil) || (access.Username != "" && !isSecure)
	}))
	for _, source := range access.Others {
		wide.Endpoints = append(wide.Endpoints, source(ctx)...)
	}
	v, err := probe.Look(ctx, wide, probe.Options{})
	if err != nil {
		return health.Input{}, err
	}
	// An address that only the past knows must not become a finding.
	isCorrupt := false
	for _, a := range v.Answers { // also those with equal IDs, which may be separate clusters
		if a.Err == nil && !slices.Contains(access.Endpoints, a.Endpoint) {
			access.Endpoints = append(slices.Clone(access.Endpoints), a.Endpoint)
		}
		isCorrupt = isCorrupt || slices.ContainsFunc(a.Alarms, func(x probe.Alarm) bool { return x.Kind == "CORRUPT" })
	}
	return examiner.Examine(ctx, l.Session, access, isCorrupt) // under that alarm, a hash delays no write
}

// ownAnswer returns nil if this machine's etcd does not answer.
func (l *look) ownAnswer(v *probe.View) *probe.Answer {
	for i := range v.Answers {
		a := &v.Answers[i]
		// Another etcd can have taken the port while this machine's own is down.
		isOwn := l.own != nil && l.own.Serves([]string{a.Endpoint}) && (!l.start.Down || l.isOnOwnDisk(a))
		isUnknown := l.own == nil && address.IsHere(a.Endpoint) // a distribution or a person runs it
		if a.Err == nil && (isOwn || isUnknown) {
			return a
		}
	}
	return nil
}

// isOnOwnDisk reports whether an answer is of the member in this machine's data directory.
func (l *look) isOnOwnDisk(a *probe.Answer) bool {
	id, err := l.machine.Whose(l.own)
	return err == nil && id == host.Identity{Cluster: a.ClusterID, Member: a.MemberID}
}

// findSelf says which member this machine is.
func (l *look) findSelf(ctx context.Context, in health.Input) {
	f, answer := &l.facts, l.ownAnswer(in.View)
	f.Disk.SurplusStatus, f.Disk.Dispensable = in.Examined.Surplus, in.Dispensable
	hasData := l.own != nil && f.Disk.State != recovery.NoData
	if answer == nil && hasData && examiner.IsUnused(l.machine, l.own) {
		f.Disk.Dispensable = disk.Unused
	}
	if in.Surplus != nil {
		f.Disk.Surplus = in.Surplus.Text
	}
	if answer != nil {
		f.Disk = recovery.Disk{
			State: recovery.InUse, Dir: f.Disk.Dir, Cluster: recovery.ID(answer.ClusterID),
			Member: recovery.ID(answer.MemberID), Revision: answer.Revision, Index: answer.Index,
			Reach: answer.Revision + int64(answer.Unapplied()), //nolint:gosec // a count of entries
		}
		f.Disk.SurplusStatus = fact.Found(false) // package probe compares a member that answers
	}
	stored := memberHere(f.Store.Members)
	packaged := l.findPackaged(ctx)
	hasNone := l.own == nil && answer == nil && len(l.machine.Missed) == 0
	f.Blank = l.machine.Owner == nil &&
		(hasNone || packaged != nil || restores.NodeOf(l.Session).IsKitUnfinished())
	if f.Blank {
		f.Packaged = packaged
		l.findBlank(ctx, stored)
		return
	}
	f.Self = recovery.Member{ID: f.Disk.Member}
	if f.Controller = l.machine.Controller(); f.Controller != nil {
		if at, err := url.Parse(stored.PeerURL); err == nil && f.Controller.PeerAddress == "" {
			f.Controller.PeerAddress = at.Hostname()
		}
		f.Self.Name, f.Self.PeerURL = f.Controller.Name, f.Controller.PeerURL()
		known := slices.Concat(f.Store.Members, f.Disk.Voters)
		for _, side := range f.Sides {
			known = append(known, side.Voters...)
		}
		f.Listening = slices.Compact(slices.Sorted(slices.Values(listening(ctx, known, f.Self))))
		return
	}
	if l.own == nil {
		return
	}
	if answer == nil && f.Disk.State == recovery.InUse {
		members, _ := examiner.AskOwnPeerPort(ctx, l.machine, l.own)
		f.Disk.Voters = examiner.VotersOf(members)
	}
	examiner.FindSettings(l.machine, l.own, f)
	if f.Moved || f.NeedsKit() {
		f.Listening = listening(ctx, f.Configured, f.Self)
	}
}

func memberHere(members []recovery.Member) recovery.Member {
	for _, m := range members {
		if address.CheckHere(m.PeerURL) == nil {
			return m
		}
	}
	return recovery.Member{}
}

// findBlank describes a machine that only the store can make a member.
func (l *look) findBlank(ctx context.Context, self recovery.Member) {
	f := &l.facts
	f.Sides = slices.DeleteFunc(f.Sides, func(s recovery.Side) bool { return s.Cluster == f.Disk.Cluster })
	f.Disk = recovery.Disk{State: recovery.NoData}
	f.Store.Break = false // only the package's etcd can have contradicted it
	f.Self, f.Running = self, false
	_, err := exec.LookPath("kubeadm")
	f.HasKubeadm = err == nil
	f.KitName = session.Hostname()
	f.Listening = listening(ctx, f.Store.Members, self)
}

// listening returns the other members whose peer ports are open.
func listening(ctx context.Context, members []recovery.Member, self recovery.Member) (names []string) {
	isOpen := make([]bool, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			open, _ := address.Listening(ctx, []string{m.PeerURL}) // only the end of ctx is an error
			isOpen[i] = len(open) > 0
		})
	}
	wg.Wait()
	for i, m := range members {
		if m.Name != self.Name && isOpen[i] {
			names = append(names, m.Label())
		}
	}
	return names
}

// findLayout says how etcd is run here, and whether steward controls that.
func (l *look) findLayout(in health.Input) {
	f, m := &l.facts, l.machine
	foreign := cmp.Or(m.Refuse(host.Other), in.Unrestorable)
	if len(m.Missed) > 0 && l.own == nil {
		foreign = cmp.Or(foreign, fmt.Errorf("%s runs etcd in a way that it does not know", m.Missed[0]))
	}
	if l.own == nil && !f.Blank {
		foreign = cmp.Or(foreign, errors.New("neither a unit nor a static pod runs its etcd"))
	}
	if len(in.Forced) > 0 {
		foreign = cmp.Or(foreign, fmt.Errorf("%s forms a new cluster whenever it starts", in.Forced[0].Name))
	}
	if l.own != nil && !f.Blank {
		foreign = cmp.Or(foreign, l.own.Changeable())
	}
	if foreign != nil {
		f.Foreign = foreign.Error()
	}
	if foreign != nil && errors.Is(foreign, in.Unrestorable) && l.own != nil && l.own.CheckWritable() == nil {
		f.ForeignAdvice = fail.AdviceOf(foreign)
	}
	f.HasControlPlane = m.Owner == nil && diagnosis.HasControlPlane(m)
}

// findOtherEtcds keeps a master from counting as whole while another etcd of it has no data.
func (l *look) findOtherEtcds() {
	if l.own == nil || l.facts.Blank {
		return
	}
	for _, e := range l.machine.Beside(l.own) {
		_, err := l.machine.Whose(e)
		if errors.Is(err, host.ErrNoIdentity) && !e.Bare() {
			l.facts.Findings = slices.Insert(l.facts.Findings, 0, health.Finding{
				Severity: health.Critical, Kind: health.NoAnswer, Confidence: health.Certain,
				Text: e.Name + " has no data", Next: hint.F("{steward recover --etcd %s}", e.Name),
			})
		}
	}
}

// readDisk checks this machine's data directory as `restore survivor` does, unless etcd runs on it.
func (l *look) readDisk(ctx context.Context, running bool) recovery.Disk {
	switch owner := l.machine.Owner; {
	case l.own != nil:
	case owner != nil && owner.DataDir != "":
		return l.examineDisk(ctx, examiner.Request{Dir: l.machine.Path(owner.DataDir)}, owner.DataDir)
	case owner != nil, len(l.machine.Missed) > 0:
		return unknownDisk
	default:
		return recovery.Disk{State: recovery.NoData}
	}
	dir, err := l.own.DataDir()
	if err != nil { // the layout is foreign
		return unknownDisk
	}
	id, unknown := l.machine.Whose(l.own)
	inUse := recovery.Disk{
		State: recovery.InUse, Dir: dir, Cluster: recovery.ID(id.Cluster), Member: recovery.ID(id.Member),
	}
	_, err = os.Lstat(datadir.DBPath(l.machine.Path(dir)))
	hasFiles := !errors.Is(unknown, host.ErrNoIdentity) || !errors.Is(err, fs.ErrNotExist)
	if running && hasFiles {
		return inUse
	}
	wal, _ := l.own.WALDir() // if it is unclear, the layout is foreign
	q := examiner.Request{Dir: l.machine.Path(dir), WALDir: wal}
	if hasFiles {
		q.Thorough = &examiner.Thorough{
			Scratch: filepath.Join(l.StateDir(), "survivors"), Programs: control.Binaries(l.machine, l.own),
		}
		q.Thorough.Own, q.Thorough.Checker = source.Children()
	}
	found := l.examineDisk(ctx, q, dir)
	if found.State == recovery.InUse { // etcd has started meanwhile
		return inUse
	}
	return found
}

var unknownDisk = recovery.Disk{State: recovery.NotChecked, Unchecked: "steward does not know where it is"}

func (l *look) examineDisk(ctx context.Context, q examiner.Request, dir string) recovery.Disk {
	found := examiner.Directory(ctx, q)
	l.known = append(l.known, found.ClientURLs...)
	found.Dir = dir
	return found.Disk
}

// findDoubt comes before the survey, since the earlier data may name members that still run.
func (l *look) findDoubt(ctx context.Context, h *timeline.History) examiner.Founding {
	suspect := examiner.NewSuspect(l.Session, l.machine, l.own, h)
	if !l.start.Down {
		l.doubt = suspect.Doubt(ctx)
	}
	for _, earlier := range l.doubt.Earlier {
		l.known = append(l.known, earlier.ClientURLs...)
	}
	return suspect.Founding
}

// findCauses says why this machine's etcd does not work, and what would keep a new one from working.
func (l *look) findCauses(ctx context.Context, in health.Input) {
	f := &l.facts
	own := examiner.Member{Machine: l.machine, Etcd: l.own, Start: l.start, Ended: l.ended, Roles: in.Roles}
	own.Doubt, own.Backup = l.doubt, in.Backup
	own.FindObstacle(ctx, f)
	if l.own == nil || f.Blank {
		return
	}
	hasQuorum := slices.ContainsFunc(f.Sides, func(s recovery.Side) bool { return s.Quorum })
	if f.Disk.State == recovery.NoData && !hasQuorum { // a restore is next, and would pass such data over
		f.Doubt = examiner.Earlier(ctx, l.machine, l.own, examiner.Founding{}, nil).Cause
	}
	examiner.FindCauses(ctx, own, f)
	if f.Disk.State == recovery.Sound && control.WrongOwner(l.machine, l.own) != "" {
		owner, _ := control.DataOwner(l.machine, l.own)
		f.Disk.RightOwner = owner.String()
	}
	examiner.ContactPeers(ctx, own, f)
}
