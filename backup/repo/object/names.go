package object

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/backup/revision"
	"etcd-steward/backup/trust"
)

// Names of the objects of a repository, relative to <store prefix>/<cluster name>/. See
// docs/develop/format.md.
//
// Snapshots are in directories by month and segments by day, according to their IDs: a store lists
// directories in parallel, but the pages of one directory in sequence, and some servers read the whole
// directory for each page.
const (
	PlansPrefix        = "plans/"
	CoordinationPrefix = "coordination/"
	CAPrefix           = "ca/"
	AuditPrefix        = "audit/"
	snapshotsDir       = "snapshots"
	monthLayout        = "2006-01"
	dayLayout          = "2006-01-02"
)

// IsDataKey reports whether a key is that of a snapshot's data, a segment, an index or a node kit's data,
// also below damaged/. Only those are compressed.
func IsDataKey(key string) bool { return strings.HasSuffix(strings.TrimSuffix(key, ".age"), ".zst") }

// DataKey returns the name of a snapshot's data object.
func DataKey(t Timeline, r Revision, id SnapshotID, encrypted bool) string {
	key := snapshotStem(t, r, id) + ".db.zst"
	if encrypted {
		key += ".age"
	}
	return key
}

// ManifestKey returns the name of a snapshot's manifest.
func ManifestKey(t Timeline, r Revision, id SnapshotID) string {
	return snapshotStem(t, r, id) + ".json"
}

func snapshotStem(t Timeline, r Revision, id SnapshotID) string {
	return fmt.Sprintf("%s/%s/%s/%s-%s", t, snapshotsDir, id.Time().Format(monthLayout), r.Hex(), id)
}

// SnapshotName is the parsed key of a snapshot's object.
type SnapshotName struct {
	Timeline  Timeline
	Revision  Revision
	ID        SnapshotID
	Manifest  bool
	Encrypted bool
}

// ParseSnapshotKey parses a key that DataKey or ManifestKey returned.
func ParseSnapshotKey(key string) (SnapshotName, error) {
	timeline, _, _ := strings.Cut(key, "/")
	stem, ext, _ := strings.Cut(key[strings.LastIndexByte(key, '/')+1:], ".")
	rev, id, _ := strings.Cut(stem, "-")
	n := SnapshotName{Manifest: ext == "json", Encrypted: ext == "db.zst.age"}
	var errs [3]error
	n.Timeline, errs[0] = ParseTimeline(timeline)
	n.Revision, errs[1] = revision.ParseHex(rev)
	n.ID, errs[2] = ParseSnapshotID(id)
	if err := cmp.Or(errs[:]...); err != nil {
		return SnapshotName{}, fmt.Errorf("object %q: %w", key, err)
	}
	name := DataKey(n.Timeline, n.Revision, n.ID, n.Encrypted)
	if n.Manifest {
		name = ManifestKey(n.Timeline, n.Revision, n.ID)
	}
	if name != key {
		return SnapshotName{}, fmt.Errorf("object %q: want the name %q", key, name)
	}
	return n, nil
}

// PlanKey returns the name of a prune plan.
func PlanKey(id string) string { return PlansPrefix + "prune-" + id + ".json" }

// ParsePlanKey is the inverse of PlanKey.
func ParsePlanKey(key string) (string, error) {
	id, err := ParseDocumentKey(key, PlansPrefix+"prune-", ParseSnapshotID,
		func(id SnapshotID) string { return PlanKey(string(id)) })
	return string(id), err
}

// ParseDocumentKey is the inverse of keyOf, which returns prefix, the text of an ID, and ".json".
func ParseDocumentKey[T any](key, prefix string, parse func(string) (T, error), keyOf func(T) string) (T,
	error,
) {
	id, err := parse(strings.TrimSuffix(strings.TrimPrefix(key, prefix), ".json"))
	if err == nil && keyOf(id) != key {
		err = errors.New("unexpected name")
	}
	if err != nil {
		return id, fmt.Errorf("object %q: %w", key, err)
	}
	return id, nil
}

// KitsPrefix is the directory of the node kits.
const KitsPrefix = "kits/"

// KitName is the parsed key of a node kit's object. Its ID has the time when the kit was taken.
type KitName struct {
	Host     string
	ID       SnapshotID
	Manifest bool
}

// Key returns the name of the object.
func (n KitName) Key() string {
	ext := ".tar.zst.age"
	if n.Manifest {
		ext = ".json"
	}
	return KitsPrefix + n.Host + "/" + string(n.ID) + ext
}

// ParseKitKey is the inverse of KitName.Key.
func ParseKitKey(key string) (KitName, error) {
	host, name, _ := strings.Cut(strings.TrimPrefix(key, KitsPrefix), "/")
	id, ext, _ := strings.Cut(name, ".")
	n := KitName{Host: host, Manifest: ext == "json"}
	err := trust.ValidateHost(host)
	if err == nil {
		n.ID, err = ParseSnapshotID(id)
	}
	if err == nil && n.Key() != key {
		err = fmt.Errorf("want the name %q", n.Key())
	}
	if err != nil {
		return KitName{}, fmt.Errorf("object %q: %w", key, err)
	}
	return n, nil
}
