package restore

import (
	"context"
	"fmt"
	"sync"

	"etcd-steward/backup/point"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/datadir"
)

// withInventory makes all searches of a restore use one listing. The bump also covers what was stored after
// it; see readHistory.
func (o Options) withInventory(ctx context.Context) (Options, error) {
	if o.Repo == nil {
		return o, nil
	}
	inv, err := timeline.TakeInventory(ctx, o.Repo)
	if err == nil {
		o.Repo = inv.Repo
	}
	return o, err
}

// inspectSource finds the snapshot to restore, and what is known of it before its bytes are read.
func (p *Plan) inspectSource(ctx context.Context) (subject, error) {
	if p.options.File != "" {
		return p.inspectFile(ctx)
	}
	r := p.options.Repo
	l, c, err := point.Choose(ctx, r, p.options.Point,
		point.Options{Identities: p.options.Identities, Users: p.options.Users})
	if err != nil {
		return subject{}, err
	}
	m := l.Snapshot
	if err := refuseNewer(m.Source.EtcdVersion); err != nil {
		return subject{}, err
	}
	// Both are chains of requests, and neither needs the other.
	var reading sync.WaitGroup
	var unread error
	reading.Go(func() { p.history, unread = readHistory(ctx, r, c) })
	err = p.tryObjects(ctx, l)
	reading.Wait()
	if err != nil {
		return subject{}, err
	}
	if unread != nil {
		return subject{},
			reportDamage(ctx, unread,
				hint.Plain("restore from a copy of the repository, or from a file that `steward backup export` wrote (--from-file)"))
	}
	l.ReadMembers(ctx)
	p.manifest, p.point, p.gap = m, l, describeGap(r, c, l)
	resolved := l.Resolved()
	p.OldClusterID = m.Timeline.Cluster
	p.Source = Source{
		ID: m.ID, Timeline: m.Timeline, Taken: m.ID.Time(), Where: r.Store().String(),
		EtcdVersion: m.Source.EtcdVersion,
		Keys:        m.Database.Keys, Size: m.Database.Size, Stored: l.Stored(),
		Encrypted: m.Object.Encrypted(),
		Point:     &resolved, imported: timeline.IsImport(m) && !timeline.IsVariant(m),
	}
	if l.Rebuilt() {
		p.Source.Keys, p.Source.asOf = 0, l.AsOf // the manifest has those of the snapshot
		p.Source.mayBeEarlier = l.MayBeEarlier()
	}
	p.Notes = append(p.Notes, p.history.notes...)
	inspectStandby(p)
	p.noteManifest(m)
	p.notePoint(l)
	p.noteVerification(ctx, m.ID)
	return subject{id: m.ID, sum: pointSum(l), revision: l.Revision}, nil
}

// tryObjects opens the snapshot and the segments of a point.
func (p *Plan) tryObjects(ctx context.Context, l *point.Located) error {
	err := p.tryIdentities(ctx, l.Snapshot)
	if err != nil {
		return l.ExplainLocked(p.explainDamage(ctx, l, err))
	}
	return p.trySegments(ctx, l)
}

// refuseNewer refuses a snapshot of an etcd that is newer than this program supports.
func refuseNewer(version string) error {
	newer, err := datadir.Newer(version)
	if err != nil || !newer {
		return err
	}
	return fail.Refused(fmt.Errorf("the backup was taken from etcd %s: %w (%s)", version, datadir.ErrNewer,
		datadir.Known()), hint.F("use a newer etcd-steward, or that etcd's own etcdutl (`{steward backup export}`)"))
}
