package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
)

// secondarySites returns the sites of further etcds beside main. Each is made once.
func (n *Node) secondarySites(main *cluster.Site,
) func(context.Context, cluster.Secondary) (*cluster.Site, error) {
	made := map[[2]string]*cluster.Site{}
	return func(ctx context.Context, of cluster.Secondary) (site *cluster.Site, err error) {
		key := [2]string{of.Etcd, of.Cluster}
		if made[key] == nil {
			made[key], err = n.secondarySite(ctx, main, of)
		}
		return made[key], err
	}
}

func (n *Node) secondarySite(ctx context.Context, main *cluster.Site, of cluster.Secondary,
) (*cluster.Site, error) {
	e, err := main.Machine.Etcd(of.Etcd)
	if err != nil {
		return nil, err
	}
	other, site := n.Beside(of), *main
	site.Etcd, site.Backup, site.Repo = of.Etcd, other.BackupNow, nil
	if site.Access, err = n.AccessTo(main.Machine, e); err != nil {
		return nil, err
	}
	if of.Cluster == "" || main.Repo == nil {
		return &site, nil
	}
	if site.Repo, err = other.Repository(ctx); err != nil {
		return nil, err
	}
	site.Repo.Trusting(main.Repo.Trust()) // the same machines have signed both
	return &site, nil
}

// planSecondaries adds the etcds of this machine that --etcd-servers-overrides names, unless --etcd asks for
// one alone. One that waits for data is added even then: no API server would start. o are the options of the
// main one.
func (r *Restoration) planSecondaries(ctx context.Context, o restore.Options) error {
	m := r.site.Machine
	main := m.MainEtcd()
	for i := range m.Etcds {
		e := &m.Etcds[i]
		resources, waits := e.Overrides(m), awaitsData(m, e)
		switch {
		case len(m.Etcds) == 1 || e.Name == r.site.Etcd:
		case !r.options.OneEtcd && slices.ContainsFunc(r.point.Located().Members(),
			func(old object.ClusterMember) bool {
				return address.SameSet(old.PeerURLs, e.URLs("initial-advertise-peer-urls"))
			}):
			return fail.Refused(fmt.Errorf("the backup is of %s, not of %s", e.Name, r.site.Etcd),
				"add --etcd "+e.Name+", or name another cluster with --cluster")
		case len(resources) == 0 || r.options.OneEtcd && !waits || main == nil || main.Name != r.site.Etcd:
			r.warn("%s is not part of this restore, and keeps its data", e.Label())
		default:
			if err := r.planSecondary(ctx, e, resources, o); err != nil {
				err = fmt.Errorf("%s, which has %s: %w", e.Name, strings.Join(resources, ", "), err)
				advice := hint.F("to leave it unchanged, add --etcd %s", r.site.Etcd)
				if waits {
					advice = hint.F("configure its backups in steward.yaml; or add --etcd %s after starting it EMPTY on every master: %s",
						r.site.Etcd, control.ReleaseByHand(e))
				}
				return fail.Hint(err, advice)
			}
		}
	}
	return nil
}

// planSecondary restores an etcd to the moment of the main one. If it has only events and no backup of that
// moment, it starts empty: events expire within an hour, and must not keep a control plane down.
func (r *Restoration) planSecondary(ctx context.Context, e *host.Workload, resources []string,
	o restore.Options,
) (err error) {
	s := cluster.Secondary{Etcd: e.Name, Cluster: r.ClusterOf(e)}
	if s.Basis, err = r.basis.Beside(e.InitialCluster()); err != nil {
		return err
	}
	err = errors.New("no backups of it are configured")
	if s.Cluster != "" {
		err = r.locateSecondary(ctx, &s, o)
	}
	if err != nil {
		other := func(name string) bool { return name != "/events" && name != "events.k8s.io/events" }
		if ctx.Err() != nil || slices.ContainsFunc(resources, other) {
			return err
		}
		r.warn("%s starts EMPTY, and its old data are renamed: %.300v", e.Name, err)
		if s.Cluster != "" && !r.basis.Clone {
			r.warn("to continue its backups afterwards: %s",
				hint.F("{steward backup create --adopt --cluster %s}", s.Cluster))
		}
		s.Cluster = ""
	}
	r.basis.Secondaries = append(r.basis.Secondaries, s)
	return nil
}

func (r *Restoration) locateSecondary(ctx context.Context, s *cluster.Secondary, o restore.Options) error {
	site, err := r.site.Secondary(ctx, *s)
	if err != nil {
		return err
	}
	at := point.Point{}
	if o.Point != at {
		at.Time = cmp.Or(o.Point.Time, r.point.Located().At, r.point.Source.Taken)
		at.OrEarlier = true // no flag names the revision of a further etcd
	}
	listed, err := timeline.UnattendedRepo(ctx, site.Repo) // no flag names the timeline of a further etcd
	if err != nil {
		return err
	}
	o = restore.Options{
		Repo: listed, Point: at, Identities: o.Identities, ServerVersion: o.ServerVersion,
		Etcd: restore.EtcdHere(site.Machine, s.Etcd, ""), InitialCluster: s.Basis.InitialCluster,
		InitialClusterToken: s.Basis.Token, Users: o.Users,
	}
	o.Served = surveyPresent(ctx, site.Access, o.Etcd).revision
	p, err := prepareBeside(ctx, o)
	if err != nil {
		return err
	}
	objects, err := objectsOf(ctx, site.Repo, p)
	if err != nil {
		return err
	}
	b := cluster.NewBasis(p, o)
	b.Members, b.Old = s.Basis.Members, s.Basis.Old // as configured: the backup may have other addresses
	s.Basis = b
	r.secondaryObjects = append(r.secondaryObjects, objects...)
	r.warn("%s is restored too: to revision %d, from backup %s of %s", s.Etcd, p.Revision, p.Source.ID,
		term.Time(p.Source.Taken))
	for _, note := range p.Located().Notes {
		r.warn("%s: %s", s.Etcd, note)
	}
	if l := p.Located(); l.Current != (object.Timeline{}) {
		r.warn("that is timeline %s of %s, not the current %s", l.Timeline, s.Etcd, l.Current)
	}
	return nil
}
