package planner

import (
	"context"
	"errors"
	"fmt"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
)

const linksValid = 24 * time.Hour

// objectsOf returns the keys in the store of the objects that a restore reads.
func objectsOf(ctx context.Context, r *repo.Repo, p *restore.Plan) ([]string, error) {
	keys, err := p.Located().Objects(ctx)
	for i, key := range keys {
		keys[i] = r.Cluster() + "/" + key
	}
	return keys, err
}

// offerKeys prepares the plan's secret: the file keys of the objects that it reads, and links to them.
func (r *Restoration) offerKeys(ctx context.Context, m cluster.HandoverMachine) error {
	sc, err := r.StoreConfig()
	if err != nil {
		return err
	}
	objects, err := objectsOf(ctx, r.site.Repo, r.point)
	if err != nil {
		return err
	}
	objects = append(objects, r.secondaryObjects...)
	sc.URL = repo.StoreURL(r.site.Repo.Store())
	links, err := sc.LinksTo(ctx, objects, linksValid)
	if err != nil {
		return err
	}
	if err = m.Offer(r.keys, links); errors.Is(err, cluster.ErrHandoverTooLarge) {
		r.Note("%d objects are too many for links: the other masters need S3 keys that can read backups",
			len(objects))
		err = m.Offer(r.keys, nil)
	}
	if errors.Is(err, cluster.ErrHandoverTooLarge) {
		err = fail.Hint(fmt.Errorf("the restore point has %d objects: too many for one plan", len(objects)),
			hint.F("{steward backup compact} makes one backup of them; then: {steward restore plan}"))
	}
	return err
}

// sharedIdentities returns a source of the keys that the first master has shared. A master that joined too
// late for that asks for the identity, once.
func (n *Node) sharedIdentities(m cluster.HandoverMachine) cluster.Identities {
	var asked []age.Identity
	return func(ctx context.Context, _ *plan.Plan) ([]age.Identity, error) {
		keys, missing := m.FileKeys(ctx)
		if missing == nil {
			ids, err := n.Identities()
			return append(ids, keys), err
		}
		if !errors.Is(missing, cluster.ErrNotRecipient) {
			return nil, missing
		}
		var err error
		if asked == nil {
			asked, err = n.IdentitiesOrAsk(ctx)
		}
		if err == nil && asked == nil {
			err = fail.New(fail.Usage, missing, hint.F("{%s --identity FILE}", n.Hints.Resume))
		}
		return asked, err
	}
}

// ForgetKeys removes this machine's one-time identity of a restore. If the machine is the last one of the
// plan, it also removes the keys and links from the store.
func ForgetKeys(ctx context.Context, r *plan.Runner, p *plan.Plan, last bool) error {
	if _, err := r.Code(p.ID); err != nil {
		return nil //nolint:nilerr // without the code, nothing can be written
	}
	if last {
		if err := r.Share(ctx, p, nil); err != nil {
			return err
		}
	}
	return cluster.HandoverMachine{Runner: r, Plan: p}.Forget() // last, since it marks the work that is left
}

// KeepFileKeys lets a resumed command without an identity read the restore point after the plan has ended.
// It returns the keys; nil if there are none.
func (n *Node) KeepFileKeys(ctx context.Context, r *plan.Runner, p *plan.Plan) []byte {
	keys, err := cluster.HandoverMachine{Runner: r, Plan: p}.FileKeys(ctx)
	if err != nil {
		return nil
	}
	if ids, unreadable := n.Identities(); unreadable == nil {
		n.KeepIdentities(append(ids, keys))
	}
	return keys.Bytes()
}
