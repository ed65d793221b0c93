package pod

import (
	"cmp"
	"context"
	"errors"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/backup/inventory"
)

// readStore reads only the first store: a copy may lack the newest members.
func (m *member) readStore(ctx context.Context, p *incident.Pod) error {
	s, err := m.session()
	if err != nil || s.Config.Store == "" {
		return err
	}
	p.Store.Configured = true
	ctx, cancel := context.WithTimeout(ctx, storeLimit)
	defer cancel()
	r, err := command.ReachRepository(ctx, s)
	if err != nil {
		return err
	}
	inv, err := inventory.Take(ctx, r)
	if err != nil {
		return err
	}
	c := inv.Catalog
	p.HasBackups = len(c.Backups())+len(c.Segments)+len(c.Recorded)+c.ImplausibleCount+inv.Omitted > 0 ||
		len(r.Documents().Ignored()) > 0
	if !p.HasBackups {
		return nil
	}
	history, err := inv.WholeHistory(ctx)
	if err != nil {
		return err
	}
	inv.Unattended = true // a break is a fact here, and no question
	at, err := point.Locate(ctx, inv.Repo, point.Point{}, point.Options{})
	if err != nil {
		return err
	}
	noted := len(at.Notes)
	at.ReadMembers(ctx)
	if len(at.Notes) > noted {
		return errors.New(at.Notes[noted])
	}
	p.Store.Revision, p.Store.AsOf = int64(at.Revision), at.AsOf
	p.Store.Cluster, p.Store.Timeline = incident.ID(uint64(at.Timeline.Cluster)), at.Timeline.String()
	p.Store.Break = len(history.Open()) > 0
	p.Store.Recording = time.Since(at.AsOf) < incident.Recently
	for _, listed := range at.Members() {
		stored := incident.Member{Name: listed.Name, PeerURL: cmp.Or(listed.PeerURLs...)}
		p.Store.Members = append(p.Store.Members, stored)
	}
	return nil
}
