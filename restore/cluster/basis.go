package cluster

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/install"
)

// Kind is that of the plans.
const Kind = "restore"

// Member is a member of the restored cluster.
type Member struct {
	Name     string   `json:"name"`
	PeerURLs []string `json:"peer_urls"`
	// ClientURLs are those that the member of that name advertised before.
	ClientURLs []string `json:"client_urls,omitempty"`
}

// Basis is what all machines of a plan have in common. With it, all of them create the same cluster.
type Basis struct {
	// These name the restore point as package backup/point does; Revision is 0 for the snapshot alone.
	Snapshot object.SnapshotID `json:"snapshot"`
	Revision revision.Revision `json:"revision,omitzero"`
	Without  string            `json:"without_segments,omitempty"`
	Through  object.SnapshotID `json:"through_segment,omitempty"`
	// Compacted is the snapshot's compaction revision.
	Compacted revision.Revision `json:"compact_revision,omitzero"`

	Token          string            `json:"initial_cluster_token"`
	Bump           int64             `json:"bump_revision"`
	InitialCluster string            `json:"initial_cluster"`
	ServerVersion  string            `json:"server_version,omitempty"` // 3.5, if older than EtcdVersion
	EtcdVersion    string            `json:"etcd_version,omitempty"`   // that was backed up
	ClusterID      object.ClusterID  `json:"cluster_id"`
	OldClusterID   object.ClusterID  `json:"old_cluster_id"`
	NewRevision    revision.Revision `json:"new_revision"`

	// EndLeases end before etcd starts. They are stored as the arguments of the steps that rebuild the main
	// etcd. A release without this option reads the plan, and refuses those steps.
	EndLeases datadir.Leases `json:"-"`

	// Moved reports that the members have other addresses than in the backup. Clone reports that the original
	// cluster continues: the new one is not its successor, and gets no backup in its repository.
	Moved bool `json:"moved,omitempty"`
	Clone bool `json:"clone,omitempty"`
	// Kits are the node kits for empty machines, by party. Map translates them; nil if they stay unchanged.
	Kits map[string]Kit      `json:"kits,omitempty"`
	Map  *install.AddressMap `json:"map,omitempty"`

	// Signers are the hosts whose backups the first machine trusts. The others trust them for this plan.
	Signers []trust.Pin `json:"signers,omitempty"`
	// AllowUnsigned is why it uses backups that are not trusted; "" if it does not.
	AllowUnsigned string `json:"allow_unsigned,omitempty"`
	// Recipients are those of the restored backup, if the first machine has none for the new cluster's.
	Recipients []string `json:"recipients,omitempty"`

	// Members are those of the new cluster. The first one's machine also does what concerns all of them.
	Members []Member `json:"members"`
	// Old are the lost cluster's members. Nothing may answer at their URLs while the data are replaced.
	Old []Member `json:"old,omitempty"`
	// Grow are old members that are added again after the restore.
	Grow []Member `json:"grow,omitempty"`

	// Size is that of the database, and DiskNeed what its rebuild takes, in bytes.
	Size     int64 `json:"size,omitempty"`
	DiskNeed int64 `json:"disk_need,omitempty"`
	// Trial is the result of a rebuild on the first machine; nil if that was skipped.
	Trial *restore.Trial `json:"trial,omitempty"`
	// Expected has the times of the last drill, for the estimates of a plan without a trial.
	Expected *restore.Trial `json:"-"`
	// IgnoreClocks accepts machines whose clocks differ from the store's.
	IgnoreClocks bool `json:"ignore_clocks,omitempty"`
	// IgnoreSecrets accepts data that an API server cannot decrypt.
	IgnoreSecrets bool `json:"ignore_secrets,omitempty"`

	// Secondaries are further etcd clusters of the same machines and API servers.
	Secondaries []Secondary `json:"secondaries,omitempty"`
}

// BasisOf returns the basis of a plan.
func BasisOf(p *plan.Plan) (Basis, error) {
	var b Basis
	err := json.Unmarshal(p.Basis, &b)
	if err == nil && (p.Kind != Kind || len(b.Members) == 0) {
		err = fmt.Errorf("it is a %s plan", p.Kind)
	}
	if i := slices.IndexFunc(p.Steps, endsLeases); i >= 0 && err == nil {
		err = json.Unmarshal(p.Steps[i].Args, &b.EndLeases)
	}
	if err != nil {
		return b, fail.New(fail.Usage, fmt.Errorf("plan %s restores no cluster: %w", p.ID, err),
			hint.F("{steward plan list}"))
	}
	return b, nil
}

// endsLeases reports whether a step's arguments are leases. Those of a further etcd are its number.
func endsLeases(s plan.Step) bool { return s.Action == Rebuild && len(s.Args) > 0 && s.Args[0] == '"' }

// Point returns the restore point, exactly as the first machine resolved it.
func (b Basis) Point() point.Point {
	return point.Point{ID: b.Snapshot, Revision: b.Revision, Without: b.Without, Through: b.Through}
}

// partyForm is what internal/plan accepts in the names of parties and steps. Members choose their names
// freely.
var partyForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,47}$`)

// Party returns the party of a member's machine: its name, unless a party cannot have it.
func (b Basis) Party(m Member) string {
	if partyForm.MatchString(m.Name) {
		return m.Name
	}
	same := func(x Member) bool { return x.Name == m.Name }
	return fmt.Sprintf("member-%d", 1+slices.IndexFunc(b.Members, same))
}

// Parties returns the party of each member, in their order.
func (b Basis) Parties() (all []string) {
	for _, m := range b.Members {
		all = append(all, b.Party(m))
	}
	return all
}

// ClientURLs returns the client URLs of all members.
func (b Basis) ClientURLs() (all []string) {
	for _, m := range b.Members {
		all = append(all, m.ClientURLs...)
	}
	return all
}
