package recovery

import (
	"slices"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
)

// Wishes are what only a person can know, and what this run has done already.
type Wishes struct {
	// Point describes a restore that the person has asked for; "" if none.
	Point string
	// PointFlags select that point in `steward restore`.
	PointFlags []string
	// Revision, Snapshot or Time is that point, if the person has named it in that way.
	Revision int64
	Snapshot string
	Time     time.Time
	// Reconfirmed reports that the person has answered [AskPlan] with yes.
	Reconfirmed bool
	// Mapped reports that this restore is onto other names or addresses.
	Mapped bool
	// Move is the map's only entry, or the answer to [AskReplaced]. It is zero beside a point or a file.
	Move Move
	// HasFile reports that the point is a file.
	HasFile bool
	// MapSize is the number of members that the map names. The others are left out.
	MapSize int
	// Gone are masters to do without. Wiped are those that have lost their data and will take part, and
	// Intact those that still have theirs.
	Gone, Wiped, Intact []string
	// Use is the history to keep if there are several: [UseStore], [UseSurvivor] or a member's name.
	Use string
	// Insists reports that Use comes from a flag. It then overrules every cause that has been found.
	Insists bool
	// HasCard reports that the recovery card is at hand, and HasIdentity that a flag names the identity.
	HasCard, HasIdentity bool

	// NoLock reports that the store cannot coordinate the masters of a restore.
	NoLock bool
	// Former is that of the last [Choice].
	Former []Member
	// Restored reports that this run has restored the cluster.
	Restored bool
	// Tried are the steps of this run.
	Tried []Attempt
}

// The histories that are no member's name. UseSurvivor is the best disk, as in `steward restore survivor`.
const (
	UseStore    = "store"
	UseSurvivor = "survivor"
)

// An Attempt is a step on one host.
type Attempt struct {
	Action Action
	Host   string
}

func (w Wishes) tried(a Action, host string) bool { return slices.Contains(w.Tried, Attempt{a, host}) }

// Action is a kind of step.
type Action string

// These actions change nothing.
const (
	Nothing    Action = "nothing"     // the cluster is whole
	Elsewhere  Action = "elsewhere"   // the next step is on a machine that this run does not reach
	Refuse     Action = "refuse"      // steward cannot repair it
	AskSilent  Action = "ask-silent"  // what has become of masters that do not answer
	AskHistory Action = "ask-history" // which history to keep
	AskLogin   Action = "ask-login"   // for etcd's user and password
	AskPlan    Action = "ask-plan"    // whether a restore that was given up may discard newer writes
	AskMap     Action = "ask-map"     // whether new machines take the place of the old masters

	AskReplaced Action = "ask-replaced" // whose place a new machine takes in a cluster that goes on
	AskPackaged Action = "ask-packaged" // whether the keys in a package's etcd may be set aside
)

// These actions lose nothing, so each may be tried once without proof that it helps.
const (
	ApplyCard  Action = "apply-card"         // write steward's settings on a machine that has none
	RestoreKit Action = "restore-kit"        // put back a master's settings and certificates
	Renew      Action = "renew-certificates" // replace those that have expired
	Start      Action = "start"              // start a stopped etcd on sound data of its cluster
	GiveData   Action = "change-owner"       // let etcd's user have a data directory that it cannot open
	Readdress  Action = "update-address"     // follow a machine whose address has changed
	MoveLeader Action = "move-leader"        // take the lead from a member that is to rejoin
	FreeSpace  Action = "free-space"         // compact and defragment a database that has reached its quota
	Disarm     Action = "disarm"             // end an alarm whose cause is gone
	Finish     Action = "finish"             // see to the kubelet, stewardd and Kubernetes once etcd works
	Accept     Action = "accept"             // stop doubting a cluster that began empty, as a person has said
)

// These actions change the members, or which history the store continues. The cluster keeps its data.
const (
	Rejoin     Action = "rejoin"          // set a member's data aside, and add it again under a new ID
	Remove     Action = "remove"          // remove a member that is gone, or that keeps another from rejoining
	Adopt      Action = "adopt"           // make a running cluster the store's current history
	StartAdded Action = "start-added"     // start a voter that a person has added, on an empty directory
	Resume     Action = "continue-change" // take this machine's part in another unfinished change of members
)

// These actions replace the whole cluster's data.
const (
	Stop     Action = "stop"             // stop members without a quorum, so that Survive can read their disks
	Survive  Action = "restore-survivor" // restore from the disk that goes furthest
	Restore  Action = "restore"          // restore the store's newest point, since no disk goes further
	Rewind   Action = "restore-point"    // restore the point or the file that a person has named
	Continue Action = "continue-restore" // take part in a restore plan that is unfinished
	Found    Action = "found"            // begin an empty cluster, which only [AtStart] does
	Clone    Action = "clone"            // begin a copy of another store's cluster, likewise
)

// Weight orders actions by what they can cost. Agreeing to one is agreeing to all that are no heavier. It is
// 0 for those that change nothing.
func (a Action) Weight() int {
	switch a {
	case ApplyCard, RestoreKit, Renew, Start, GiveData, Readdress, MoveLeader, FreeSpace, Disarm, Finish,
		Accept:
		return 1
	case Rejoin, Remove, Adopt, StartAdded, Resume:
		return 2
	case Stop, Survive, Restore, Rewind, Continue, Found, Clone:
		return 3
	case Nothing, Elsewhere, Refuse, AskSilent, AskHistory, AskLogin, AskPlan, AskMap, AskReplaced,
		AskPackaged:
	}
	return 0
}

// IsQuestion reports whether only a person can say what comes next.
func (a Action) IsQuestion() bool {
	all := []Action{AskSilent, AskHistory, AskLogin, AskPlan, AskMap, AskReplaced, AskPackaged}
	return slices.Contains(all, a)
}

// IsRestore reports whether the action executes a restore plan.
func (a Action) IsRestore() bool { return a.Weight() == Restore.Weight() && a != Stop }

// A Choice is the next step, and why.
type Choice struct {
	Order
	// On are the hosts that take the step. In a restore, the first one plans it.
	On []string `json:"on,omitempty"`

	// Found says what has happened, Does what the step does, and Loses what it gives up. Each is a sentence.
	Found string `json:"found"`
	Does  string `json:"does,omitempty"`
	Loses string `json:"loses,omitempty"`
	// LosesV2Keys reports that Loses names keys of the v2 API.
	LosesV2Keys bool `json:"loses_v2_keys,omitempty"`
	// Causes are why members do not work, as far as that is known.
	Causes []host.Cause `json:"causes,omitempty"`
	// Restored says that the person's point was restored before, and how to restore it anew.
	Restored hint.Text `json:"already_restored,omitzero"`
	// Next is what a person can do instead of steward.
	Next hint.Text `json:"next,omitzero"`
	// ByHand are the steps that Next refers to.
	ByHand []hint.Text `json:"by_hand,omitempty"`
	// Patience is how long to keep looking before Elsewhere or Refuse is the result.
	Patience time.Duration `json:"-"`
	// Wait is why a member in a pod does not take a step yet.
	Wait Wait `json:"wait,omitempty"`

	// Silent are the masters that AskSilent is about, and Histories the answers to AskHistory.
	Silent    []string  `json:"silent,omitempty"`
	Histories []History `json:"histories,omitempty"`
	// Moves are the map that AskMap proposes, the answers to AskReplaced, or the successor of a step.
	Moves []Move `json:"moves,omitempty"`
	// NewAddress reports that the member of a Rejoin leaves its address, by which clients know the member.
	NewAddress bool `json:"-"`
	// IsSuccession reports that the person's map names a successor, and no restore.
	IsSuccession bool `json:"-"`
	// Clears are the hosts on which a package's etcd is set aside first.
	Clears []string `json:"clears,omitempty"`
	// Former are the voters that are expected back, even once no member list has them.
	Former []Member `json:"former,omitempty"`
}

// An Order is what a master needs to know to take a step.
type Order struct {
	Action Action `json:"action"`
	// Member is the one that rejoins, is removed, gets a new address, or becomes the leader. For Rejoin, its
	// ID is that of the entry which it replaces; "" if it is added.
	Member Member `json:"member,omitzero"`
	// Endpoints lead to the side that is kept.
	Endpoints []string `json:"endpoints,omitempty"`
	// Members are those of a restored cluster, and Gone those that it leaves out. Without Members, it has
	// those of its restore point. For StartAdded, they are the member list.
	Members []Member `json:"members,omitempty"`
	Gone    []string `json:"gone,omitempty"`
	// Timeline is set if the person has chosen the store over a cluster that does not continue it.
	Timeline string `json:"timeline,omitempty"`
	Plan     string `json:"plan,omitempty"`
	// Reason overrides a gate that cannot know what the person or this package has decided.
	Reason string `json:"reason,omitempty"`
	// Use is the history of Survive, if the person has chosen one.
	Use string `json:"use,omitempty"`
	// StopFirst is for an etcd that is no part of the cluster which it is to join. SetAside lets the change
	// rename data that it would not take for the replaced member's.
	StopFirst bool `json:"stop_first,omitempty"`
	SetAside  bool `json:"set_aside,omitempty"`
	// Why is the reason for which the data of a master that joins may be set aside.
	Why disk.Reason `json:"why,omitempty"`
	// Removes are the members that a restore removes from the working cluster first, since they cannot take
	// part in its plan.
	Removes []string `json:"removes,omitempty"`
}

// A History is one that a person can keep.
type History struct {
	// Use is the word that chooses it.
	Use  string `json:"use"`
	Text string `json:"text"`
	// Recommended is set if the others are known to be an accident. A person still chooses.
	Recommended bool `json:"recommended,omitempty"`
}
