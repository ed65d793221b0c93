package recovery

import (
	"cmp"
	"slices"
	"time"

	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
)

// A Master is what one machine knows: of itself, of the members that answer it, and of the store.
type Master struct {
	// Host is the name by which the person knows the machine.
	Host string `json:"host"`
	// Self is its member. It is zero on a machine that neither its settings nor the store make one.
	Self Member `json:"member,omitzero"`
	// Foreign is why steward must not change this machine; "" if it may.
	Foreign string `json:"foreign,omitempty"`
	// ForeignAdvice is set if a change of etcd's layout ends that.
	ForeignAdvice hint.Text `json:"foreign_advice,omitzero"`
	// Controller is set on k0s, where a person types the steps.
	Controller *host.Controller `json:"k0s,omitempty"`
	// Blank reports that it lacks etcd's settings and certificates, and HasKit that the store has them.
	Blank  bool `json:"blank,omitempty"`
	HasKit bool `json:"has_kit,omitempty"`
	// KitName is the name under which the store has them: the one that the machine gives itself.
	KitName string `json:"kit_name,omitempty"`
	// Address is the IP address by which other masters would reach the machine, if it has no data.
	Address string `json:"address,omitempty"`
	// Addresses are all that such a machine has.
	Addresses []string `json:"addresses,omitempty"`
	// Packaged is the directory of an etcd that a package has installed on a blank machine; nil without one.
	Packaged   *Disk `json:"packaged,omitempty"`
	HasKubeadm bool  `json:"has_kubeadm,omitempty"`
	// CardUnwritten reports that the person's recovery card stands in for the machine's configuration.
	CardUnwritten bool `json:"card_unwritten,omitempty"`

	Disk Disk `json:"disk"`
	// Running reports that etcd has a process, and Held that steward keeps it from having one.
	Running bool `json:"running"`
	Held    bool `json:"held,omitempty"`
	// Ended is why the latest start of etcd has ended with an error. Its cause may have been removed since.
	Ended *host.Cause `json:"ended,omitempty"`
	// Unstarted is what is known about an etcd that is down without such an error.
	Unstarted *host.Cause `json:"unstarted,omitempty"`
	// Obstacle is what would now keep etcd from starting, whatever its data.
	Obstacle *host.Cause `json:"obstacle,omitempty"`
	// Doubt is a sign of other data, in whose place etcd has an empty directory or a cluster that began
	// empty.
	Doubt *host.Cause `json:"doubt,omitempty"`
	// Certificates is a fault of etcd's own.
	Certificates *host.Cause `json:"certificates,omitempty"`
	// Faults are what etcd's settings, its recent output and its restarts show. Complaint repeats the first
	// for scripts, unless etcd is down or has a quorum.
	Faults    []host.Cause `json:"faults,omitempty"`
	Complaint *host.Cause  `json:"complaint,omitempty"`
	// HasControlPlane reports that the kubelet has manifests of Kubernetes' programs.
	HasControlPlane bool `json:"has_control_plane,omitempty"`
	// KubeletDown reports that nothing would start this machine's static pods.
	KubeletDown bool `json:"kubelet_down,omitempty"`
	// Expired reports that a file of this machine has an expired certificate.
	Expired bool `json:"expired,omitempty"`
	// NewPeerURL is set if the cluster's only member listens on an address that its machine has lost.
	NewPeerURL string `json:"new_peer_url,omitempty"`
	// Moved reports that the member list has this member at an address that is not this machine's.
	Moved bool `json:"moved,omitempty"`
	// Configured are the members in etcd's settings.
	Configured []Member `json:"configured,omitempty"`
	// Former is that of the last [Choice] of an earlier run.
	Former []Member `json:"former,omitempty"`

	// Sides are the members that answer, grouped by the data that they share.
	Sides []Side `json:"sides,omitempty"`
	// Contacts say why members do not answer, and Login is set if those that do refuse this user.
	Contacts []Contact `json:"contacts,omitempty"`
	Login    *Login    `json:"login,omitempty"`
	// Listening are the other members whose ports are open, if this machine is empty, has moved or is of
	// k0s, and so cannot ask them more.
	Listening []string `json:"listening,omitempty"`
	Store     Store    `json:"store"`
	// Plan is the unfinished one. It is nil unless PlanStatus says that one was read.
	Plan       *Plan       `json:"plan,omitempty"`
	PlanStatus fact.Status `json:"plan_status,omitzero"`
	// JustRestored is the cluster that a restore has made here within the last hour.
	JustRestored string `json:"just_restored,omitempty"`
	// Restored is the last restore, if that has ended within the last hours.
	Restored *Restoration `json:"restored,omitempty"`
	// Unfinished is what an earlier step has left to do here.
	Unfinished Unfinished `json:"unfinished,omitzero"`
	// Findings are those of health that are worse than info.
	Findings []health.Finding `json:"findings,omitempty"`
	// ExpiredAnywhere reports that health blames expired certificates.
	ExpiredAnywhere bool `json:"expired_anywhere,omitempty"`
}

// A Member is an entry of a member list, or of etcd's settings.
type Member struct {
	Name    string `json:"name,omitempty"`
	PeerURL string `json:"peer_url,omitempty"`
	// ID is in hex; "" if only settings or the store name the member.
	ID string `json:"id,omitempty"`
	// Endpoint and Committed are set if it answers: where, and the last entry that it knows to be committed.
	Endpoint  string `json:"endpoint,omitempty"`
	Committed uint64 `json:"committed,omitempty"`
}

// is matches by any field. A member that never started has no name, one that has moved has another URL, and
// one without a quorum may tell only its ID.
func (m Member) is(other Member) bool {
	sameName := m.Name != "" && m.Name == other.Name
	sameURL := m.PeerURL != "" && address.Same(m.PeerURL, other.PeerURL)
	sameID := m.ID != "" && m.ID == other.ID
	return sameName || sameURL || sameID
}

// isOutside reports whether other machines can reach the member.
func (m Member) isOutside() bool { return m.PeerURL != "" && !address.IsLoopback(m.PeerURL) }

// Label returns the name, or else what is known of the member.
func (m Member) Label() string { return cmp.Or(m.Name, m.PeerURL, m.ID) }

// find returns the entry of a member in a list, and whether there is one.
func find(list []Member, m Member) (Member, bool) {
	i := slices.IndexFunc(list, m.is)
	if i < 0 {
		return Member{}, false
	}
	return list[i], true
}

func has(list []Member, m Member) bool { return slices.ContainsFunc(list, m.is) }

func labels(list []Member) (all []string) {
	for _, m := range list {
		all = append(all, m.Label())
	}
	slices.Sort(all)
	return all
}

// A Side has members that answer, and share their data.
type Side struct {
	Cluster string   `json:"cluster_id"`
	Members []Member `json:"members"`
	// Voters and Learners are their member list.
	Voters   []Member `json:"voters"`
	Learners []Member `json:"learners,omitempty"`
	Revision int64    `json:"revision"`
	// Size is that of their largest database, in bytes.
	Size int64 `json:"db_size,omitempty"`
	// Quorum reports that one of them has served a read that needs one. Leader is the ID of their leader.
	Quorum bool   `json:"quorum"`
	Leader string `json:"leader,omitempty"`
	// Outvoted reports that more members follow the same leader with other data, and have come as far.
	Outvoted bool     `json:"outvoted,omitempty"`
	Alarms   []string `json:"alarms,omitempty"`
	// V2Keys reports that a member serves keys of the v2 API.
	V2Keys bool `json:"v2_keys,omitempty"`
	// IsBreak reports that they do not continue the store, which was read before they were asked.
	IsBreak bool `json:"break,omitempty"`

	// listed is the entry of a single member as etcd has it, if Voters has another.
	listed Member
}

// Has reports whether a member answers on the side.
func (side Side) Has(m Member) bool { return has(side.Members, m) }

// list returns the member list.
func (side Side) list() []Member { return slices.Concat(side.Voters, side.Learners) }

// The states of a disk.
const (
	NoData     = probe.DataEmpty
	Sound      = probe.DataSound
	Damaged    = probe.DataDamaged
	InUse      = probe.DataInUse
	NotChecked = probe.DataNotChecked
)

// A Disk is a master's data directory.
type Disk struct {
	State probe.DataState `json:"state"`
	Dir   string          `json:"dir,omitempty"`
	// Cluster and Member are IDs in hex; "" if they cannot be read.
	Cluster string   `json:"cluster_id,omitempty"`
	Member  string   `json:"member_id,omitempty"`
	Voters  []Member `json:"voters,omitempty"`
	// Revision is that of its database. With its log, it goes to Reach at most.
	Revision int64 `json:"revision,omitempty"`
	Reach    int64 `json:"reach,omitempty"`
	// Term and Index are those of the last entry of its log.
	Term  uint64 `json:"term,omitempty"`
	Index uint64 `json:"index,omitempty"`
	// Committed is the last entry that its log or its database knows to be committed.
	Committed uint64 `json:"committed,omitempty"`
	// Damage says what is wrong with it, and Surplus which of its writes the running cluster lacks.
	Damage  string `json:"damage,omitempty"`
	Surplus string `json:"surplus,omitempty"`
	// SurplusStatus is absent also if no running cluster has the disk's ID.
	SurplusStatus fact.Status `json:"surplus_status,omitzero"`
	// Dispensable is why it may give way to the running cluster, as far as its own master can tell.
	Dispensable disk.Reason `json:"dispensable,omitempty"`
	// Unchecked is the error of the check, or of its thorough part.
	Unchecked string `json:"unchecked,omitempty"`
	// RightOwner is etcd's user and group, if the data belongs to another user and etcd cannot write it.
	RightOwner string `json:"right_owner,omitempty"`
	// V2Keys reports that its log or its raft snapshot has keys of the v2 API.
	V2Keys bool `json:"v2_keys,omitempty"`
	// Founded is when an empty cluster began on it, and IsYoung reports that this was within the last week.
	Founded time.Time `json:"founded,omitzero"`
	IsYoung bool      `json:"young,omitempty"`
	// Written is when etcd last wrote to it, unless etcd still runs.
	Written time.Time `json:"written,omitzero"`
}

// Store is the default restore point.
type Store struct {
	// State is absent if no store is configured, or if it has no backup that can be used.
	State      fact.State `json:"state,omitempty"`
	Configured bool       `json:"configured"`
	// Incomplete is why a store that was read may lack something, such as all of its backups.
	Incomplete string `json:"incomplete,omitempty"`
	// Problem is why it cannot be read, and Advice what helps. NeedsKeys says that it lacks S3 keys.
	Problem   string    `json:"problem,omitempty"`
	Advice    hint.Text `json:"advice,omitzero"`
	NeedsKeys bool      `json:"needs_keys,omitempty"`
	// WriteOnly reports that its keys cannot read backups, and NeedsIdentity that it cannot decrypt them.
	WriteOnly     bool `json:"write_only,omitempty"`
	NeedsIdentity bool `json:"needs_identity,omitempty"`
	// Recipients are the public keys of the default restore point, and NewRecipients those of new backups.
	Recipients    []string `json:"recipients,omitempty"`
	NewRecipients []string `json:"new_recipients,omitempty"`
	// KitHosts are the machines that have a node kit. Only a master without data lists them.
	KitHosts  []string    `json:"kit_hosts,omitempty"`
	KitStatus fact.Status `json:"kit_status,omitzero"`

	// Revision is 0 without a backup.
	Revision int64     `json:"revision,omitempty"`
	AsOf     time.Time `json:"as_of,omitzero"`
	Cluster  string    `json:"cluster_id,omitempty"`
	Timeline string    `json:"timeline,omitempty"`
	Members  []Member  `json:"members,omitempty"`
	// ClientURLs are those of Members. Only a master without data lists them.
	ClientURLs []string `json:"client_urls,omitempty"`
	// Recording reports that some master has added to the change log a moment ago.
	Recording bool `json:"recording,omitempty"`
	// Break is set if the store has a history behind a break, which waits for a person.
	Break bool `json:"break,omitempty"`
	// Clusters say how any data stands to the store.
	Clusters timeline.Clusters `json:"clusters,omitempty"`
}

// PlanKind is what an unfinished plan does.
type PlanKind string

// The kinds.
const (
	RestorePlan PlanKind = "restore"
	MemberPlan  PlanKind = "member-change"
	OtherPlan   PlanKind = "other"
)

// A Plan is unfinished. One that is being rolled back is an [OtherPlan].
type Plan struct {
	ID    string   `json:"id"`
	Kind  PlanKind `json:"kind"`
	Title string   `json:"title"`
	By    string   `json:"made_by"`
	// Made is set for a restore, and IsRecent reports that this was within the last hour.
	Made     time.Time `json:"made,omitzero"`
	IsRecent bool      `json:"recent,omitempty"`
	// Mine reports that this machine has a part in it that is not done, and Leads that it has made the plan.
	Mine  bool `json:"mine"`
	Leads bool `json:"leads,omitempty"`
	// Awaited are the members whose parts a restore still needs.
	Awaited []string `json:"awaited,omitempty"`
	// Late reports that the others have finished it without this machine.
	Late bool `json:"late,omitempty"`
	// Revision is the restore point of a restore. Snapshot is set if that is a backup alone.
	Revision int64  `json:"revision,omitempty"`
	Snapshot string `json:"snapshot,omitempty"`
	// Dormant reports that a restore has stopped nothing yet, and that the command which made it has ended.
	// Begun are the hosts that have joined it.
	Dormant bool     `json:"dormant,omitempty"`
	Begun   []string `json:"begun,omitempty"`
	// Confirmed is etcd's revision when a person agreed to a restore, and Points are the flags with which
	// they asked for it. Only the master that has made the plan knows both.
	Confirmed int64    `json:"confirmed_revision,omitempty"`
	Points    []string `json:"points,omitempty"`
	// Adds is the member that joins here, if any. Its ID is that of the one which it replaces, if any.
	Adds Member `json:"adds,omitzero"`
}

// Unfinished is what a master still lacks after its etcd was restored or has joined.
type Unfinished struct {
	// Changed reports that its kubelet must be restarted, and its stewardd must run.
	Changed bool `json:"changed,omitempty"`
	// Planned reports that it has planned a restore that is done. Point is what the person had asked for.
	Planned bool   `json:"planned,omitempty"`
	Point   string `json:"point,omitempty"`
	// Verify reports that Kubernetes can be checked here. HasMoved reports a restore onto new addresses.
	Verify   bool `json:"verify,omitempty"`
	HasMoved bool `json:"has_moved,omitempty"`
	// DaemonDown reports that stewardd does not run. It may need the join code, and S3 keys of its own.
	DaemonDown bool `json:"daemon_down,omitempty"`
	NeedsCode  bool `json:"needs_join_code,omitempty"`
	NeedsKeys  bool `json:"needs_keys,omitempty"`
	// LacksURLs reports a new master that has no node kit to take its notification and ping URLs from.
	// KitsHaveURLs reports that another master is known to have some.
	LacksURLs    bool `json:"lacks_urls,omitempty"`
	KitsHaveURLs bool `json:"kits_have_urls,omitempty"`
}

// Voters returns the cluster's voters as the best source has them: a side with a quorum, the store, a member
// that answers, a disk, or etcd's settings.
func Voters(masters []Master) []Member {
	s := newScene(masters, Wishes{})
	for _, side := range s.sides {
		continuesStore := s.store.Revision == 0 || side.Cluster == s.store.Cluster
		if side.Quorum && continuesStore && len(side.Voters) > 1 {
			return side.Voters
		}
	}
	if len(s.store.Members) > 0 {
		return s.store.Members
	}
	return s.votersOf("")
}

// votersOf returns the voters of a cluster; with "", those of any.
func (s *scene) votersOf(cluster string) []Member {
	for _, side := range s.sides {
		if (cluster == "" || side.Cluster == cluster) && len(side.Voters) > 0 {
			return side.Voters
		}
	}
	for _, m := range byProgress(s.masters) {
		isCurrent := m.Disk.Reach >= s.store.Revision || len(s.store.Members) == 0
		if (cluster == "" || m.Disk.Cluster == cluster) && len(m.Disk.Voters) > 0 && isCurrent {
			return m.Disk.Voters
		}
	}
	if len(s.store.Members) > 0 {
		return s.store.Members
	}
	var longest []Member
	for _, m := range s.masters {
		if len(m.Configured) > len(longest) {
			longest = m.Configured
		}
	}
	return longest
}
