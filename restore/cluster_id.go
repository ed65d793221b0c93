package restore

import (
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/datadir"
)

// A subject is what is known of a snapshot before its bytes are read.
type subject struct {
	id       object.SnapshotID // "" for a file
	sum      *object.SHA256    // nil if it needs the whole content
	revision revision.Revision // 0 if not known yet
}

// An identity has the values from which etcd derives the new cluster, and where they came from.
type identity struct {
	token, tokenFrom string
	bump             int64
	bumpFrom         string
	cluster          *datadir.Cluster // nil while the token depends on unread bytes
	note             string
}

// bootstrap returns the flags with which etcd will be started.
func (o Options) bootstrap(token string) datadir.Bootstrap {
	return datadir.Bootstrap{
		Name: o.Name, PeerURLs: o.InitialAdvertisePeerURLs,
		InitialCluster: o.InitialCluster, Token: token,
	}
}

// predictCluster returns the cluster that etcd derives from a token.
func (o Options) predictCluster(token string) (*datadir.Cluster, error) {
	c, err := o.bootstrap(token).Predict()
	switch {
	case errors.Is(err, datadir.ErrSyntax):
		return nil, fail.New(fail.Usage, err,
			"peer URLs look like https://10.0.0.1:2380, the initial cluster like "+
				"m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380")
	case err != nil:
		return nil,
			fail.Refused(err,
				"pass the --name, --initial-cluster and --initial-advertise-peer-urls with which etcd will "+
					"be started, and the same --initial-cluster on every host")
	}
	return c, nil
}

// chooseIdentity chooses the token and the bump, and predicts the cluster. Hosts that restore the same
// snapshot for the same members choose the same values.
func (o Options) chooseIdentity(s subject, h history, now time.Time) (d identity, err error) {
	sample, err := o.predictCluster("any")
	if err != nil {
		return d, err
	}
	derived := o.InitialClusterToken == "" && len(sample.Members) > 1
	alike := sample.Normal + o.EndLeases.String()
	tokenFor := func(bump int64) string { return derivedToken(*s.sum, bump, alike) }
	switch {
	case o.InitialClusterToken != "":
		d.token, d.tokenFrom = o.InitialClusterToken, "given"
	case !derived:
		d.token, d.tokenFrom = randomToken(), tokenRandom
	default:
		d.tokenFrom = "derived from the snapshot, the bump and the members"
	}
	if derived && s.sum == nil {
		d.bump, d.bumpFrom, err = o.chooseBump(s, h, nil, now)
		return d, err
	}
	joins := func(bump int64) (*datadir.Cluster, error) {
		if derived {
			return o.predictCluster(tokenFor(bump))
		}
		return o.predictCluster(d.token)
	}
	if d.bump, d.bumpFrom, err = o.chooseBump(s, h, joins, now); err != nil {
		return d, err
	}
	if derived {
		d.token = tokenFor(d.bump)
	}
	if d.cluster, err = o.predictCluster(d.token); err != nil || o.AllowSameClusterID {
		return d, err
	}
	d.note, err = h.refuseSeen(repo.Successor{
		ClusterID: object.ClusterID(d.cluster.ID), From: s.id, Revision: s.revision, NewRevision: s.revision +
			revision.Revision(d.bump), Restored: now,
	}, o.InitialClusterToken != "")
	return d, err
}

// chooseBump returns the requested bump, that of the restore which this host continues, or one beyond every
// known revision.
func (o Options) chooseBump(s subject, h history, joins func(int64) (*datadir.Cluster, error),
	now time.Time,
) (int64, string, error) {
	if o.BumpRevision != nil {
		bump := *o.BumpRevision
		if o.MarkCompacted && bump == 0 {
			return 0, "", fail.New(fail.Usage, errors.New("--mark-compacted requires a bump"),
				"set --bump-revision above 0, or omit both for the default")
		}
		if err := checkBump(s.revision, bump); err != nil {
			return 0, "", fail.Refused(err, "set a smaller --bump-revision")
		}
		if bump == 0 {
			return 0, "as requested: the exact history", nil
		}
		return bump, "as requested", nil
	}
	bumps, clusters := h.joinable(s.id, s.revision, now)
	for i, bump := range bumps {
		if c, err := joins(bump); err == nil && object.ClusterID(c.ID) == clusters[i] {
			return bump, "from the restore that this host continues", nil
		}
	}
	top := max(h.highestKnown(), s.revision)
	if o.Served > top && o.Served-top < maxUnknown {
		top = o.Served
	}
	bump, err := quantisedBump(s.revision, top)
	if err != nil {
		return 0, "", fail.Refused(err,
			"set a smaller --bump-revision, or 0 for the exact history; then restart every client of etcd")
	}
	if s.id == "" {
		return bump, "the default for a file", nil
	}
	if s.revision+revision.Revision(bump) > object.RevisionMax {
		return 0, "",
			fail.Refused(fmt.Errorf("the repository claims the impossible revision %d", top), hint.F("find the object that claims it: {steward backup list}; then set the bump: --bump-revision %d",
				bumpUnit))
	}
	return bump, fmt.Sprintf("beyond the highest known revision, %d", top), nil
}

const (
	tokenPrefix = "steward-"
	tokenRandom = "random" // the source of such a token
)

// derivedToken returns the default token of a cluster with several members. Hosts that restore the same
// snapshot with the same bump and members get the same one; others get different cluster IDs, and etcd
// refuses to connect them. 80 bits are enough: a collision gains nothing.
func derivedToken(snapshot object.SHA256, bump int64, members string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "etcd-steward restore\n%s\n%d\n%s\n", snapshot, bump, members))
	return tokenPrefix + strings.ToLower(base32.StdEncoding.EncodeToString(sum[:10]))
}

// pointSum identifies a restore point: the SHA-256 of the snapshot, combined with the revision if that
// differs.
func pointSum(l *point.Located) *object.SHA256 {
	sum := l.Snapshot.Database.SHA256
	if l.Rebuilt() {
		sum = sha256.Sum256(fmt.Appendf(nil, "%s\nrevision %d\n", sum, l.Revision))
	}
	return &sum
}

// NewToken returns a token for a new cluster that all its hosts are told.
func NewToken() string { return randomToken() }

// randomToken returns a new token, for a single member: no other host has to agree.
func randomToken() string { return tokenPrefix + strings.ToLower(ulid.Make().String()) }
