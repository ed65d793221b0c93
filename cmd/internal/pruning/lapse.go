package pruning

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// A Lapse says that nothing applies the retention policy, so that the store grows without bound.
type Lapse struct {
	Why  string
	Next hint.Text
	// Backups and Segments should have been removed by now. A new repository has none yet.
	Backups, Segments int
}

// overdueMax is how many objects may stay for reasons that a listing does not show.
const overdueMax = 2

// Check returns nil if a prune has applied its policy lately, or none was needed yet. It reads no manifest.
func Check(ctx context.Context, r *repo.Repo, c *repo.Catalog, cfg *config.Config, cl *config.Cluster,
	now time.Time,
) (*Lapse, error) {
	grace := cmp.Or(2*cl.Schedules().Prune.MaxInterval(now), retention.PruneGap)
	since := now.Add(-max(grace, retention.PruneGap)) // another machine may prune weekly
	applied, err := readNote(ctx, r, appliedKey, now)
	if err != nil || applied.After(since) {
		return nil, err
	}
	denied, err := readNote(ctx, r, deniedKey, now)
	if err != nil {
		return nil, err
	}
	keeps, err := retention.ListKeeps(ctx, r.Documents(), "")
	if err != nil {
		return nil, err
	}
	l := countOverdue(c, cl, keeps.Ends(r.Documents()),
		now.Add(-grace).AddDate(0, 0, -cfg.S3.ObjectLock.Days))
	if cl.Prune.Host == "" {
		refused, err := readNote(ctx, r, unnamedKey, now)
		if err != nil {
			return nil, err
		}
		if refused.After(since) {
			l.Why = "nothing prunes: the store has no conditional writes, and prune.host is not set"
			l.Next = nameOneHost()
			return &l, nil
		}
	}
	overdue := l.Backups+l.Segments > overdueMax
	if !overdue && !denied.After(since) {
		return nil, nil
	}
	why, next := advise(r, cfg, cl, denied.After(since), applied)
	l.Why, l.Next = why, next
	if overdue {
		l.Why += fmt.Sprintf("; %s and %s are overdue", term.Counted(l.Backups, "backup", "backups"),
			term.Counted(l.Segments, "segment", "segments"))
	}
	return &l, nil
}

// countOverdue counts what a prune would have removed at a time, if every backup had counted.
func countOverdue(c *repo.Catalog, cl *config.Cluster, keptUntil map[object.SnapshotID]time.Time,
	then time.Time,
) (l Lapse) {
	var items []retention.Item
	for _, e := range c.Backups() {
		if !e.Time().After(then) {
			items = append(items, retention.Item{
				ID: e.ID, Time: e.Time(), Timeline: e.Timeline, Revision: e.Revision, Compact: e.Revision,
				Good: true, Counts: true, KeptUntil: keptUntil[e.ID],
			})
		}
	}
	ds := retention.Apply(cl.Policy(), items, then, cl.Location())
	for _, d := range retention.Moments(cl.Policy(), ds, c.Segments, then) {
		if !d.Keep {
			l.Segments += repo.CountSegments(d.Segment)
		}
	}
	for _, d := range ds {
		if !d.Keep {
			l.Backups++
		}
	}
	return l
}

const (
	appliedKey = object.CoordinationPrefix + "retention/applied.json"
	deniedKey  = object.CoordinationPrefix + "retention/denied.json"
	unnamedKey = object.CoordinationPrefix + "retention/unnamed.json" // prune.host is needed
	noteKind   = "retention"
	noteFormat = 1
)

// A note says when a prune last applied its policy, or was denied. It is not signed, since masters need not
// know the machine that prunes. It decides about a warning, never about a removal.
type note struct {
	At time.Time `json:"at"`
}

// NoteDenied records that a daemon's keys cannot delete. Check reports that until another machine prunes.
func NoteDenied(ctx context.Context, r *repo.Repo, now time.Time) { putNote(ctx, r, deniedKey, now) }

// WasDenied reports whether a daemon's keys were ever found unable to delete, as on a hardened cluster.
func WasDenied(ctx context.Context, r *repo.Repo) bool {
	at, _ := readNote(ctx, r, deniedKey, time.Now()) // it decides only about a warning
	return !at.IsZero()
}

// putNote ignores errors: a full store must still be pruned, and without notes Check judges by the listing.
func putNote(ctx context.Context, r *repo.Repo, key string, now time.Time) {
	if doc, err := object.Seal(noteKind, noteFormat, note{At: now.UTC()}); err == nil {
		_, _ = r.Documents().Write(ctx, key, doc, store.PutOptions{})
	}
}

// readNote returns the time of a note; zero if it is missing, damaged or dated in the future.
func readNote(ctx context.Context, r *repo.Repo, key string, now time.Time) (time.Time, error) {
	doc, err := r.Documents().Read(ctx, key)
	if err != nil && !object.Unusable(err) {
		return time.Time{}, fmt.Errorf("read %s: %w", key, err)
	}
	var n note
	if object.Unseal(noteKind, noteFormat, doc, &n) == nil && !n.At.After(now.Add(object.SkewMax)) {
		return n.At, nil
	}
	return time.Time{}, nil
}

// advise returns the likeliest reason why nothing prunes, and what to do.
func advise(r *repo.Repo, cfg *config.Config, cl *config.Cluster, denied bool, applied time.Time) (
	why string, next hint.Text,
) {
	catchUp := hint.F("{steward backup prune --allow-large}")
	decrypts := cfg.Encryption.None || cfg.Encryption.IdentityFile != ""
	where, command := Elsewhere(r, cfg)
	elsewhere := hint.F("%s: %s", where, command)
	switch {
	case denied && !applied.IsZero():
		return "the daemon's keys cannot delete, and the last prune was at " + term.Time(applied),
			hint.F("on the machine that prunes: {journalctl -u stewardd}; %s", catchUp).Elsewhere()
	case denied:
		return "the daemon's keys cannot delete, and no other machine prunes", elsewhere
	case cl.Schedules().Prune.IsNever():
		return "prune.schedule is never, and no other machine prunes", elsewhere
	case hasVerifier(r) && !decrypts:
		return "only backups that the pinned verifier has decrypted replace others", elsewhere
	case cfg.Path() == "":
		return "no prune has removed them",
			hint.F("{steward backup verify --all --identity FILE %s} && {%s %[1]s}", storeFlags(r, cfg), catchUp)
	case decrypts || cl.Prune.WithoutIdentity:
		return "the daemon's prune has not removed them", catchUp
	}
	why = "the daemon cannot decrypt backups, and prune.without_identity is not set"
	if cfg.Path() == config.DefaultPath && cfg.HasDefault() && !cl.RefusesReadBack() {
		return why, hint.F("{steward setup} && %s", catchUp)
	}
	return why, hint.F("set `%s` for the cluster in %s, reload stewardd, then: {%s --config %[2]s --cluster %[4]s}",
		"prune: {without_identity: true}", cfg.Path(), catchUp, cl.Name)
}

func hasVerifier(r *repo.Repo) bool { return r.Trust() != nil && r.Trust().Ring.HasVerifier() }

// Elsewhere returns the command that makes another machine verify and prune, and where to run it.
func Elsewhere(r *repo.Repo, cfg *config.Config) (where string, command hint.Text) {
	const keys = ", with the janitor and restore roles"
	flags := storeFlags(r, cfg)
	byHand := hint.F("{steward backup verify --all --identity FILE %s} && {steward backup prune --yes %[1]s}",
		flags).Elsewhere()
	switch {
	case hasVerifier(r):
		return "daily on the verifier" + keys, byHand
	case cfg.Trust.RosterKey == "": // there is no code to join with
		return "daily on another machine" + keys, byHand
	}
	if cfg.HasSecondaries() { // one janitor joins for all of them
		flags = clusterFlags(cfg, cfg.Clusters[0].Name)
		for _, cl := range cfg.Clusters[1:] {
			flags = append(flags, "--secondary", cl.Secondary)
		}
	}
	return "on another machine" + keys, hint.F("{steward setup --join --janitor %s}", flags).Elsewhere()
}

// storeFlags returns the flags with which a machine without a configuration reaches the repository.
func storeFlags(r *repo.Repo, cfg *config.Config) []string { return clusterFlags(cfg, r.Cluster()) }

func clusterFlags(cfg *config.Config, cluster string) []string {
	flags := cfg.Stores().Flags()
	if cluster != config.DefaultCluster {
		flags = append(flags, "--cluster", cluster)
	}
	return flags
}
