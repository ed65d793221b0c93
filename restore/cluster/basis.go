package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/address"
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

// NewBasis returns what all machines have in common with the one on which the restore of its own member was
// planned with these options. That member is the first.
func NewBasis(p *restore.Plan, o restore.Options) Basis {
	l := p.Located()
	b := Basis{
		Snapshot: p.Source.ID, Without: o.Point.Without, Through: l.Through(), Token: p.Token, Bump: p.Bump,
		InitialCluster: p.InitialCluster, ServerVersion: o.ServerVersion, ClusterID: p.ClusterID,
		OldClusterID: p.OldClusterID, NewRevision: p.NewRevision, AllowUnsigned: o.Repo.Trust().Override(),
		EtcdVersion: p.Source.EtcdVersion, Size: p.Source.Size, DiskNeed: p.DiskNeed,
		Compacted: l.Snapshot.Database.CompactRevision,
	}
	if l.Rebuilt() {
		b.Revision = l.Revision
	}
	for _, pin := range o.Repo.Trust().Pins() {
		if pin.Roles&trust.Host != 0 && pin.Revoked.IsZero() {
			b.Signers = append(b.Signers, pin.Pin)
		}
	}
	old := l.Members()
	for _, m := range p.Members {
		member := Member{Name: m.Name, PeerURLs: m.PeerURLs}
		for _, was := range old {
			// At another address, the name is that of another machine.
			if was.Name == m.Name && member.HasHost(Member{PeerURLs: was.PeerURLs}.hosts()...) {
				member.ClientURLs = was.ClientURLs
			}
		}
		if m.ID == p.MemberID {
			b.Members = slices.Insert(b.Members, 0, member)
		} else {
			b.Members = append(b.Members, member)
		}
	}
	for _, m := range old {
		b.AddOld(m.Name, m.PeerURLs, m.ClientURLs)
	}
	return b
}

// AddOld adds a member of the lost cluster, unless it is known. A known member that has switched to TLS
// gets its new URLs before the earlier ones.
func (b *Basis) AddOld(name string, peerURLs, clientURLs []string) {
	if slices.ContainsFunc(b.Old, func(m Member) bool { return address.SameSet(m.PeerURLs, peerURLs) }) {
		return
	}
	added := Member{Name: name, PeerURLs: peerURLs, ClientURLs: clientURLs}
	if i := slices.IndexFunc(b.Old, added.differsByTLS); i >= 0 {
		b.Old[i].PeerURLs = slices.Concat(peerURLs, b.Old[i].PeerURLs)
		b.Old[i].ClientURLs = slices.Concat(clientURLs, b.Old[i].ClientURLs)
	} else {
		b.Old = append(b.Old, added)
	}
}

// differsByTLS reports whether two members are the same one before and after `tls enable`. That command
// changes the scheme of a peer URL, and with --safe also its port.
func (m Member) differsByTLS(other Member) bool {
	for _, own := range m.PeerURLs {
		for _, theirs := range other.PeerURLs {
			x, errX := url.Parse(own)
			y, errY := url.Parse(theirs)
			if errX == nil && errY == nil && x.Scheme != y.Scheme && address.SameHost(x, y) &&
				(x.Port() == y.Port() || m.Name != "" && m.Name == other.Name) {
				return true
			}
		}
	}
	return false
}

// Outsiders returns the old members whose machines have no part in the plan, by name or else by URL.
func (b Basis) Outsiders() (names []string) {
	for _, old := range b.Old {
		here := func(m Member) bool {
			return m.differsByTLS(old) ||
				slices.ContainsFunc(m.PeerURLs, func(u string) bool { return address.In(old.PeerURLs, u) })
		}
		if !slices.ContainsFunc(b.Members, here) {
			names = append(names, cmp.Or(old.Name, strings.Join(old.PeerURLs, ",")))
		}
	}
	return names
}

// CouldReturn reports whether so many old members would be a quorum of the lost cluster.
func (b Basis) CouldReturn(names []string) bool { return len(names) > len(b.Old)/2 }

// OldURLs returns all URLs of the lost cluster's members.
func (b Basis) OldURLs() (all []string) {
	for _, m := range b.Old {
		all = slices.Concat(all, m.PeerURLs, m.ClientURLs)
	}
	return all
}

// OtherAPIServers returns the addresses of API servers that have a lease in the backup and belong to no
// member. It returns none if no lease has a member's address: then the two use different networks or names.
func (b Basis) OtherAPIServers() []string {
	if b.Trial == nil {
		return nil
	}
	others := b.foreignServers(b.Trial.MasterLeases)
	if len(others) == len(b.Trial.MasterLeases) {
		return nil
	}
	return others
}

// Unfenced returns the old members that no step stops if the plan continues without some parties.
func (b Basis) Unfenced(late []string) []string {
	rest := b
	rest.Members = slices.DeleteFunc(slices.Clone(b.Members),
		func(m Member) bool { return slices.Contains(late, b.Party(m)) })
	return rest.Outsiders()
}

// UnfencedMasters returns the masters whose control plane may run during the restore: those that are late or
// left out, and API servers on other machines. servers are the addresses of the backup's API servers.
func (b Basis) UnfencedMasters(late, servers []string) []string {
	others := b.foreignServers(servers)
	if len(others) == len(servers) && len(servers) <= len(b.Members) {
		others = nil // the members' own, on another network
	}
	return slices.Concat(late, b.Outsiders(), others)
}

// foreignServers returns the addresses that belong to no member.
func (b Basis) foreignServers(servers []string) []string {
	return slices.DeleteFunc(slices.Clone(servers), func(at string) bool {
		return slices.ContainsFunc(slices.Concat(b.Members, b.Old),
			func(m Member) bool { return m.HasHost(at) })
	})
}

// Secondary is a further etcd cluster on the same machines, in which the API servers keep some resources,
// usually events. Its members have the order of the main cluster's.
type Secondary struct {
	Etcd string `json:"etcd"` // the name of its unit or pod
	// Cluster is the name of its repository; "" if it has none.
	Cluster string `json:"cluster,omitempty"`
	Basis   Basis  `json:"basis"`
}

// Empty reports whether the cluster starts without data.
func (b Basis) Empty() bool { return b.Snapshot == "" }

// Etcds returns the basis of every cluster that is restored, the main one first.
func (b Basis) Etcds() []Basis {
	all := []Basis{b}
	for _, s := range b.Secondaries {
		all = append(all, s.Basis)
	}
	return all
}

// EtcdOf returns which of Etcds a step is about.
func (b Basis) EtcdOf(s plan.Step) (int, error) {
	if len(s.Args) == 0 || endsLeases(s) {
		return 0, nil
	}
	i, err := strconv.Atoi(string(s.Args))
	if err != nil || i < 0 || i > len(b.Secondaries) {
		return 0, fmt.Errorf("step %q is about the unknown etcd %.20s", s.Name, s.Args)
	}
	return i, nil
}

// Beside returns the basis of a new, empty cluster on the machines of b. configured has the peer URLs of that
// cluster's present members by name. It is an error if a machine has none of them.
func (b Basis) Beside(configured map[string][]string) (Basis, error) {
	next := Basis{Token: restore.NewToken(), NewRevision: 1}
	for _, name := range slices.Sorted(maps.Keys(configured)) {
		next.AddOld(name, configured[name], nil)
	}
	var pairs []string
	for _, m := range b.Members {
		i := slices.IndexFunc(next.Old, func(old Member) bool { return m.HasHost(old.hosts()...) })
		if i < 0 {
			return next, fmt.Errorf("its initial-cluster has no member on the machine of %s", m.Name)
		}
		next.Members = append(next.Members, next.Old[i])
		for _, u := range next.Old[i].PeerURLs {
			pairs = append(pairs, next.Old[i].Name+"="+u)
		}
	}
	c, err := datadir.Bootstrap{
		Name: next.Members[0].Name, PeerURLs: next.Members[0].PeerURLs,
		InitialCluster: strings.Join(pairs, ","), Token: next.Token,
	}.Predict()
	if err != nil {
		return next, err
	}
	next.ClusterID, next.InitialCluster = object.ClusterID(c.ID), c.Normal
	return next, nil
}

// HasHost reports whether one of the names or addresses is in a URL of the member.
func (m Member) HasHost(hosts ...string) bool {
	return slices.ContainsFunc(m.hosts(), func(h string) bool { return slices.Contains(hosts, h) })
}

func (m Member) hosts() (all []string) {
	for _, raw := range slices.Concat(m.PeerURLs, m.ClientURLs) {
		if u, err := url.Parse(raw); err == nil {
			all = append(all, strings.ToLower(u.Hostname()))
		}
	}
	return all
}

// Move gives the members the client URLs that they have at their new addresses. A clone forgets the old
// members, so that no step contacts them.
func (b *Basis) Move(to []object.ClusterMember, clone bool) error {
	old := install.HostsOf(b.OldURLs())
	for i := range b.Members {
		m := &b.Members[i]
		m.ClientURLs = nil
		for _, moved := range to {
			if address.SameSet(moved.PeerURLs, m.PeerURLs) {
				m.ClientURLs = moved.ClientURLs
			}
		}
	}
	b.Moved, b.Clone = true, clone
	if !clone {
		return nil
	}
	b.Old = nil
	return install.CheckCloneApart(b.hosts(), old)
}

func (b Basis) hosts() []string {
	urls := b.ClientURLs()
	for _, m := range b.Members {
		urls = append(urls, m.PeerURLs...)
	}
	return install.HostsOf(urls)
}

// Elsewhere returns the URLs that lead neither to loopback nor to the host of a new member.
func (b Basis) Elsewhere(urls []string) []string {
	return slices.DeleteFunc(slices.Clone(urls), func(u string) bool {
		if !strings.Contains(u, "://") { // an endpoint needs no scheme
			u = "//" + u
		}
		host := install.HostsOf([]string{u})
		return len(host) == 0 || slices.Contains(b.hosts(), host[0])
	})
}

// rewordForClone corrects the texts of the steps that do less for a clone.
func (d *draft) rewordForClone() {
	for i := range d.plan.Steps {
		switch s := &d.plan.Steps[i]; s.Action {
		case CheckFenced:
			s.Text = "check that no etcd runs on the machines of the clone"
		case Backup:
			s.Text = "finish without a backup: the repository is the original's"
		}
	}
}
