package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/address"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/datadir"
)

// checkOld completes the members of the cluster that will be replaced.
func (r *Restoration) checkOld(ctx context.Context) error {
	if err := r.checkMove(ctx); err != nil {
		return err
	}
	if r.options.File != nil {
		r.relateFile()
	}
	for _, m := range r.present.Members {
		r.basis.AddOld(m.Name, m.PeerURLs, m.ClientURLs)
	}
	own, _ := r.site.Machine.Etcd(r.site.Etcd)
	if own != nil && !r.basis.Moved {
		addPresentAddresses(&r.basis, own.InitialCluster())
	}
	r.basis.Old = slices.DeleteFunc(r.basis.Old, func(m cluster.Member) bool {
		return slices.Contains(r.options.Removed, cmp.Or(m.Name, cmp.Or(m.PeerURLs...)))
	})
	return nil
}

// addPresentAddresses puts the peer URLs in etcd's settings before those of the old member list, for members
// that are left out. Settings are often older than the list. They are newer if only they have the address at
// which this member is restored.
func addPresentAddresses(b *cluster.Basis, configured map[string][]string) {
	own := b.Members[0]
	isOutdated := func(m cluster.Member) bool {
		return m.Name == own.Name && !overlap(m.PeerURLs, own.PeerURLs)
	}
	if !overlap(configured[own.Name], own.PeerURLs) || !slices.ContainsFunc(b.Old, isOutdated) {
		return
	}
	for i, m := range b.Old {
		now := configured[m.Name]
		if !isPlanned(*b, m.Name, now) && !overlap(m.PeerURLs, now) {
			b.Old[i].PeerURLs = slices.Concat(now, m.PeerURLs)
		}
	}
}

// checkOutsiders wants a person to say so if members that are left out could form the old cluster again.
// With a file, that holds for each of them: the cluster may have shrunk since.
func (r *Restoration) checkOutsiders(ctx context.Context) error {
	if err := r.refuseRunning(ctx); err != nil {
		return err
	}
	names, fromFile := r.basis.Outsiders(), r.options.File != nil
	if own := r.basis.Members[0].Name; !r.basis.Moved && slices.Contains(r.options.Gone, own) {
		names = slices.DeleteFunc(names, func(n string) bool { return n == own }) // at its earlier address
	}
	if len(names) == 0 {
		return nil
	}
	what := strings.Join(names, ", ") + ": not in this plan. An etcd that starts there with its old data continues the old cluster"
	if len(names) == len(r.basis.Old) && !r.basis.Moved && !fromFile {
		what = "the backup is of other machines (check --store and --cluster). " + what
	}
	r.warnings = append(r.warnings, what)
	gone := r.options.Gone
	left := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return slices.Contains(gone, n) })
	if len(left) == 0 || !fromFile && !r.basis.CouldReturn(left) {
		return nil
	}
	refused := fail.Refused(errors.New(what), "if they are lost, or etcd is disabled there for good: --gone "+
		strings.Join(names, ","))
	if r.basis.Moved && !r.basis.Clone {
		refused = fail.Refused(errors.New(what), hint.F("for a copy beside them: --clone; %s", fail.AdviceOf(refused)))
	} else if !r.options.Single {
		refused = fail.Refused(errors.New(what), hint.F("to restore them too: --members NAME=URL,...; %s", fail.AdviceOf(refused)))
	}
	if !r.Interactive() || r.Yes {
		return refused
	}
	if err := r.Preview(func(page *term.Page) { summary{page}.paragraph("", "", what) }); err != nil {
		return err
	}
	if err := r.Decide(ctx, "Are they lost, or is etcd disabled there for good?"); err != nil {
		return refused
	}
	return nil
}

// ConfirmLate asks whether the masters that a plan is to continue without are down. It refuses if they could
// form the old cluster with members outside the plan that are not gone.
func (n *Node) ConfirmLate(ctx context.Context, p Part, late, gone []string) error {
	b, err := cluster.BasisOf(p.Plan)
	if err != nil {
		return err
	}
	old := b.Unfenced(slices.Concat(p.State.Late, late))
	isGone := func(name string) bool { return slices.Contains(gone, name) }
	if len(late) <= p.Plan.MaxLate && len(b.Outsiders()) > 0 &&
		b.CouldReturn(slices.DeleteFunc(slices.Clone(old), isGone)) {
		return fail.Refused(fmt.Errorf("%s could form the old cluster again", strings.Join(old, " and ")),
			"if those outside the plan are lost, or etcd is permanently disabled there, add --gone "+
				strings.Join(b.Outsiders(), ","))
	}
	return n.Confirm(ctx, fmt.Sprintf("Are etcd and the API server of %s down? Continue without?",
		strings.Join(late, ", ")))
}

// presentCluster is what is left of the cluster that a restore replaces.
type presentCluster struct {
	probe.Agreement
	answering []uint64
	v2Keys    bool              // it has some, or hides them
	stored    []dbfile.Member   // in this machine's database, unless etcd runs
	revision  revision.Revision // the highest of a member that answers, or of this machine's database
}

// aliveTimeout bounds the question whether the cluster still works.
const aliveTimeout = 3 * time.Second

// surveyPresent ignores all errors: a restore expects members to be down, and their data to be damaged.
func surveyPresent(ctx context.Context, access probe.Access, own *restore.Etcd) (p presentCluster) {
	if own != nil {
		_ = dbfile.Read(datadir.DBPath(own.DataDir), func(f *dbfile.File) (err error) {
			if raft, err := f.Raft(); err == nil {
				p.stored = raft.Members
			}
			p.revision, _, err = f.Revisions()
			return err
		})
	}
	ctx, cancel := context.WithTimeout(ctx, aliveTimeout)
	defer cancel()
	v, err := probe.Look(ctx, access, probe.Options{Metrics: true})
	if err != nil {
		return p
	}
	p.Agreement = v.Agreed()
	for _, a := range v.Answering() {
		p.answering = append(p.answering, a.MemberID)
		p.revision = max(p.revision, revision.Revision(a.Revision))
		p.v2Keys = p.v2Keys || a.MayHaveV2Keys()
	}
	return p
}

// warnOfLosses names what is in no backup. A clone's revisions are not those of the store.
func (r *Restoration) warnOfLosses() {
	p, to := r.present, r.Located()
	if p.v2Keys {
		r.warn("etcd has KEYS OF THE v2 API, which no backup contains: the restored cluster has none of them")
	}
	if !r.basis.Clone && p.revision > to.Top {
		text := fmt.Sprintf("etcd has reached revision %d, which is %d after the restore point; its data are renamed, not backed up", p.revision, p.revision-to.Revision)
		// A person who has chosen a history may have rejected that of these data.
		if !p.Quorum && to.Revision == to.Top && r.chosen.Timeline == (object.Timeline{}) {
			text += "; to lose less: steward restore survivor"
		}
		r.warn("%s", text)
	}
	if !p.Quorum {
		return
	}
	if !r.basis.Clone && p.revision < to.Revision { // as after a start without data
		r.warn("etcd runs, but has not reached the restore point: it is at revision %d. Its data are renamed, and its "+
			"writes are lost", p.revision)
		return
	}
	text := fmt.Sprintf("THIS CLUSTER WORKS: %d of %s. Its writes after the restore point are lost, also from now on",
		len(p.answering), term.Counted(len(p.Members), "member answers", "members answer"))
	if len(p.Members) > 1 {
		text += "; if only one member is broken: steward member replace NAME"
	}
	if HasAPIServers(r.site.Machine, r.basis) {
		text += "; for single objects: steward kube apply --help"
	}
	r.warn("%s", text)
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(u string) bool { return address.In(b, u) })
}

// isPlanned reports whether the new cluster has a member at one of the peer URLs, with or without TLS.
func isPlanned(b cluster.Basis, name string, peers []string) bool {
	b.Old = []cluster.Member{{Name: name, PeerURLs: peers}}
	return len(b.Outsiders()) == 0
}

// grownCluster returns the present voters as an initial cluster if one of them answers that the backup does
// not list; otherwise "". A list that is only shorter may be that of a member which has started empty.
func (r *Restoration) grownCluster() string {
	if r.options.Single || r.options.InitialCluster != "" || r.moved != nil {
		return ""
	}
	var pairs []string
	own, hasOwn, grown := r.basis.Members[0], false, false
	for _, m := range r.present.Members {
		if m.Learner || m.Name == "" {
			continue
		}
		hasOwn = hasOwn || m.Name == own.Name && address.SameSet(m.PeerURLs, own.PeerURLs)
		grown = grown || r.present.answers(m) && !isPlanned(r.basis, m.Name, m.PeerURLs)
		for _, u := range m.PeerURLs {
			pairs = append(pairs, m.Name+"="+u)
		}
	}
	if !hasOwn || !grown {
		return ""
	}
	return strings.Join(pairs, ",")
}

func (p presentCluster) answers(m probe.Member) bool { return slices.Contains(p.answering, m.ID) }

func (p presentCluster) answersAt(peers []string) bool {
	isIt := func(m probe.Member) bool { return overlap(m.PeerURLs, peers) && p.answers(m) }
	return slices.ContainsFunc(p.Members, isIt)
}

// refuseRunning refuses while members run that no step of the plan stops. The plan itself would find them
// only after it has stopped this machine.
func (r *Restoration) refuseRunning(ctx context.Context) (err error) {
	var names []string
	if r.options.File != nil && !r.basis.Clone {
		if names, err = r.listeningOutsiders(ctx); err != nil {
			return err
		}
	}
	for _, m := range r.present.Members {
		if !r.basis.Moved && r.present.answers(m) && !isPlanned(r.basis, m.Name, m.PeerURLs) &&
			m.Name != r.basis.Members[0].Name {
			names = append(names, m.Name)
		}
	}
	names = slices.DeleteFunc(names, func(n string) bool { return slices.Contains(r.options.Removed, n) })
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	list := strings.Join(slices.Compact(names), ", ")
	return fail.Refused(fmt.Errorf("members outside this restore still answer: %s", list), hint.F(
		"their data may be newer: type %s there; to restore anyway, stop and disable etcd on %s",
		hint.F("{steward health}").Elsewhere(), list))
}

// listeningOutsiders needs no certificate of the old cluster. It also tries the members in etcd's
// configuration, which may have joined after the file was made.
func (r *Restoration) listeningOutsiders(ctx context.Context) ([]string, error) {
	e, err := r.site.Machine.Etcd(r.site.Etcd)
	if err != nil {
		return nil, err
	}
	known := slices.Clone(r.basis.Old)
	for name, peers := range e.InitialCluster() {
		known = append(known, cluster.Member{Name: name, PeerURLs: peers})
	}
	// The old cluster may know this machine's etcd by another address, such as localhost.
	own := slices.Concat(e.URLs("listen-peer-urls"), e.URLs("listen-client-urls"))
	nameAt := map[string]string{}
	for _, m := range known {
		for _, u := range slices.Concat(m.PeerURLs, m.ClientURLs) {
			samePort := func(listener string) bool { return parseURL(listener).Port() == parseURL(u).Port() }
			isOwn := address.IsHere(u) && slices.ContainsFunc(own, samePort)
			if !isOwn && !isPlanned(r.basis, m.Name, m.PeerURLs) {
				nameAt[u] = cmp.Or(m.Name, u)
			}
		}
	}
	open, err := address.Listening(ctx, slices.Collect(maps.Keys(nameAt)))
	for i, u := range open {
		open[i] = nameAt[u]
	}
	return open, err
}

// parseURL returns an empty URL for an invalid one.
func parseURL(raw string) *url.URL {
	u, _ := url.Parse(raw)
	return cmp.Or(u, new(url.URL))
}

// LeftOut returns the old members that can be added again at their addresses, by name.
func LeftOut(b cluster.Basis) (all []cluster.Member) {
	for _, m := range b.Old {
		if !b.Moved && len(m.PeerURLs) > 0 && !isPlanned(b, m.Name, m.PeerURLs) {
			m.Name = cmp.Or(m.Name, parseURL(m.PeerURLs[0]).Hostname())
			all = append(all, m)
		}
	}
	slices.SortFunc(all, func(a, b cluster.Member) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// leftOutFile is in the state directory.
const leftOutFile = "left-out.json"

// A LeftOutRecord is about the last restore of one etcd of this machine.
type LeftOutRecord struct {
	Etcd       string           `json:"etcd"`
	Restored   object.ClusterID `json:"cluster_id"`
	ClientURLs []string         `json:"client_urls"`
}

func readLeftOut(stateDir string) ([]LeftOutRecord, error) {
	return atomicfile.ReadState[[]LeftOutRecord](stateDir, leftOutFile)
}

// SaveLeftOut replaces the record of an etcd.
func SaveLeftOut(stateDir string, r LeftOutRecord) error {
	all, err := readLeftOut(stateDir)
	if errors.Is(err, fs.ErrNotExist) && len(r.ClientURLs) == 0 {
		return nil
	}
	all = slices.DeleteFunc(all, func(was LeftOutRecord) bool { return was.Etcd == r.Etcd })
	return atomicfile.WriteState(stateDir, leftOutFile, append(all, r))
}

// AskLeftOut returns the answers of the members that the restore of a cluster has left out, if they are of
// another cluster. Only root can read the records.
func AskLeftOut(ctx context.Context, stateDir string, restored uint64, access probe.Access) []*probe.Answer {
	all, _ := readLeftOut(stateDir) // UnreadLeftOut reports the error
	i := slices.IndexFunc(all, func(r LeftOutRecord) bool { return uint64(r.Restored) == restored })
	if i < 0 || len(all[i].ClientURLs) == 0 {
		return nil
	}
	// Other machines may have these addresses by now, so they get no password.
	access.Endpoints, access.Others, access.Username, access.Password = all[i].ClientURLs, nil, "", ""
	v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(v.Answering(), func(a *probe.Answer) bool { return a.ClusterID == restored })
}

// UnreadLeftOut returns the file of the records if it may exist, and AskLeftOut cannot read it.
func UnreadLeftOut(stateDir string) []host.Problem {
	path := filepath.Join(stateDir, leftOutFile)
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) { // most machines have none
		return nil
	}
	_, err = readLeftOut(stateDir)
	if err == nil {
		return nil
	}
	return []host.Problem{{Path: path, Err: err}}
}
