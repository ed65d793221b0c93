package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/standby"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/datadir"
)

// Target is a member's data directory, as planned and as restored.
type Target struct {
	Source  Source `json:"source"`
	DataDir string `json:"data_dir"`
	WALDir  string `json:"wal_dir,omitempty"`
	Owner   Owner  `json:"owner"`
	Name    string `json:"name"`
	// In a plan, what depends on unread bytes is missing.
	MemberID    datadir.MemberID  `json:"member_id,omitzero"`
	ClusterID   object.ClusterID  `json:"cluster_id,omitzero"`
	Token       string            `json:"initial_cluster_token,omitempty"`
	Members     []datadir.Member  `json:"members,omitempty"`
	Revision    revision.Revision `json:"revision,omitzero"` // before the bump
	Bump        int64             `json:"bump_revision"`
	NewRevision revision.Revision `json:"new_revision,omitzero"`
	Notes       []string          `json:"notes,omitempty"`
}

// Plan describes a restore before it runs. Making one changes nothing, neither here nor in the store.
type Plan struct {
	Target
	WorkDirs []string `json:"work_dirs"`
	// working directories of interrupted restores, which will be removed
	Leftovers []string `json:"leftovers,omitempty"`
	Mode      string   `json:"mode"`
	DiskNeed  int64    `json:"disk_need"`
	DiskFree  int64    `json:"disk_free"`

	InitialCluster string           `json:"initial_cluster"`
	PeerURLs       []string         `json:"initial_advertise_peer_urls"`
	TokenFrom      string           `json:"token_from"`
	OldClusterID   object.ClusterID `json:"old_cluster_id,omitzero"`
	BumpFrom       string           `json:"bump_from"`
	// StandbyDir is the standby that the restore will try first.
	StandbyDir string `json:"standby_dir,omitempty"`
	// StandbyUse is set while the plan is executed, if the database comes from the standby.
	StandbyUse *standby.Use `json:"-"`

	options   Options
	manifest  *object.Manifest // nil for a file
	point     *point.Located   // nil for a file
	rebuilt   *rebuild.Result  // nil for a snapshot alone
	file      *foreign.File    // of Options.OpenFile
	fileSum   object.SHA256
	history   history
	placement *placement
	diskPeak  int64 // an estimate, while DiskNeed is the least

	proven    *provenFile         // nil while the database has its history
	noRoom    *dbfile.NoRoomError // why the history was not dropped
	isLean    bool                // the database has hardly any history to drop
	inspected bool

	standbyNotes []string // why the standby is not used
	standbyMoved bool
	routine      []string // those of Notes that are no warnings

	staleCaches bool // the data belong to Kubernetes, and get no bump
	gap         string
}

// Source describes the restored snapshot.
type Source struct {
	ID          object.SnapshotID `json:"id,omitempty"`
	Timeline    object.Timeline   `json:"timeline,omitzero"`
	Taken       time.Time         `json:"taken,omitzero"`
	Where       string            `json:"where"` // the store's URL, or the file
	EtcdVersion string            `json:"etcd_version,omitempty"`
	Keys        int64             `json:"keys,omitempty"`
	Size        int64             `json:"size,omitempty"`   // of the database
	Stored      int64             `json:"stored,omitempty"` // bytes to read
	Encrypted   bool              `json:"encrypted"`
	// Format lists the layers of a file, and Origin says who vouches for it.
	Format string `json:"format,omitempty"`
	Origin string `json:"origin,omitempty"`
	// Point is the resolved restore point; nil for a file.
	Point *point.Resolved `json:"point,omitempty"`

	asOf time.Time // of the point, if it is not the snapshot's own
	// mayBeEarlier means that asOf is only an upper bound.
	mayBeEarlier bool
	imported     bool // Taken is not the time of the data
}

// Prepare inspects the source and this machine, decides everything, and refuses what is unsafe. If a person
// must choose a history, the error is a [*point.UndecidedError].
func Prepare(ctx context.Context, o Options) (*Plan, error) {
	o, defaults := o.withDefaults()
	if err := o.checkUsage(); err != nil {
		return nil, err
	}
	o, err := o.withInventory(ctx)
	if err != nil {
		return nil, err
	}
	o, taken, err := o.withBackedUpMember(ctx)
	if err != nil {
		return nil, err
	}
	p := &Plan{
		options: o, Target: Target{Name: o.Name}, PeerURLs: o.InitialAdvertisePeerURLs,
		Mode: fmt.Sprintf("%04o", o.mode().Perm()),
	}
	if defaults != "" {
		p.addRoutineNote(defaults)
	} else if taken != "" {
		p.Notes = append(p.Notes, taken)
	}
	if err := p.inspectHost(); err != nil {
		return nil, err
	}
	s, err := p.inspectSource(ctx)
	if err != nil {
		return nil, err
	}
	if o, defaults, err = o.withMembers(withPointMembers(p.point)); err != nil {
		return nil, err
	}
	if defaults != "" {
		p.addRoutineNote(defaults)
	}
	p.options, p.InitialCluster = o, o.InitialCluster
	d, err := o.chooseIdentity(s, p.history, time.Now())
	if err != nil {
		return nil, err
	}
	p.Bump, p.BumpFrom, p.TokenFrom = d.bump, d.bumpFrom, d.tokenFrom
	if err := p.checkDisk(); err != nil {
		return nil, err
	}
	if d.note != "" {
		p.Notes = append(p.Notes, d.note)
	}
	if p.Bump == 0 {
		p.addNote("a Kubernetes database needs a separate confirmation (--allow-stale-caches): %s",
			staleWarning)
	}
	if o.Repo != nil && !o.Clone && o.Repo.Trust().IsOutsider() {
		p.addNote(OutsiderWarning)
	}
	p.setIdentity(d.token, d.cluster, s.revision)
	return p, nil
}

// Located returns the restore point; nil for a file.
func (p *Plan) Located() *point.Located { return p.point }

func (o Options) mode() os.FileMode {
	if o.Mode == 0 {
		return 0o700
	}
	return o.Mode
}

func (o Options) checkUsage() error {
	usage := func(what string) error {
		return fail.New(fail.Usage, errors.New(what), hint.F("{steward restore data-dir --help}"))
	}
	_, versionErr := datadir.Newer(o.ServerVersion)
	switch {
	case (o.Repo == nil) == (o.File == ""):
		return usage("pass either a repository or a file to restore from")
	case o.File != "" && o.Point != point.Point{}:
		return usage(
			"a file is one restore point: it cannot be combined with --id, " +
				"--to-revision, --to-time or --timeline")
	case o.SkipHashCheck && o.File == "":
		return usage("--skip-hash-check requires --from-file")
	case o.Single && o.InitialCluster != "":
		return usage("--single and --initial-cluster are mutually exclusive")
	case versionErr != nil:
		return fail.New(fail.Usage, versionErr, "pass a minor version, such as 3.5")
	}
	return nil
}

// setIdentity fills in the fields that depend on the token.
func (p *Plan) setIdentity(token string, c *datadir.Cluster, at revision.Revision) {
	p.Token = token
	if at > 0 {
		p.Revision, p.NewRevision = at, at+revision.Revision(p.Bump)
	}
	if c == nil {
		return
	}
	p.ClusterID, p.MemberID, p.Members, p.InitialCluster = object.ClusterID(c.ID), c.Self, c.Members, c.Normal
}

// inspectHost inspects the target directories and what interrupted restores left there, and chooses the
// owner.
func (p *Plan) inspectHost() (err error) {
	o := p.options
	if p.placement, err = newPlacement(ulid.Make().String(), o.DataDir, o.WALDir); err != nil {
		return err
	}
	pl := p.placement
	pl.step = o.beforeStep
	p.DataDir = pl.data.final
	if pl.wal != nil {
		p.WALDir = pl.wal.final
	} else if pl.nestedWAL != "" {
		p.WALDir = filepath.Join(p.DataDir, pl.nestedWAL)
	}
	for _, place := range pl.places() {
		p.WorkDirs = append(p.WorkDirs, place.work)
	}
	occupied := refuseOccupied(p.DataDir, "--data-dir")
	for _, place := range pl.places() {
		if err := place.refuseReadOnly(); err != nil {
			return cmp.Or(occupied, err)
		}
	}
	if err := pl.open(); err != nil {
		return cmp.Or(occupied, err)
	}
	defer func() { err = errors.Join(pl.explainPaths(err), pl.close()) }()
	if err := p.inspectLeftovers(occupied); err != nil {
		return err
	}
	p.Owner, err = chooseOwner(o.Owner, pl.data, o.Etcd)
	return err
}

// inspectLeftovers lists what interrupted restores left. It refuses directories that are not empty, unless
// Execute moves back the write-ahead log in them.
func (p *Plan) inspectLeftovers(occupied error) error {
	pl := p.placement
	old, err := pl.findLeftovers()
	if err != nil {
		return cmp.Or(occupied, err)
	}
	defer old.close()
	p.Leftovers = old.fullNames()
	switch {
	case occupied != nil && slices.ContainsFunc(old.data, pl.data.finished):
		return fail.Refused(occupied,
			"it is the complete result of an interrupted restore: "+
				"start etcd on it, or move it away to restore again")
	case occupied != nil:
		return occupied
	case pl.wal != nil && len(pl.placedLogs(old)) == 0:
		return refuseOccupied(p.WALDir, "--wal-dir")
	}
	return nil
}
