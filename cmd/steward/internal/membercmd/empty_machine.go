package membercmd

import (
	"context"
	"errors"
	"slices"
	"strings"

	"etcd-steward/backup/repo/kits"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/cmd/steward/internal/recovery"
	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
	"etcd-steward/membership/step"
)

// A KitRestorer is [recovery.Node.RestoreReplaced]. The restore commands provide it, and import this package.
type KitRestorer func(context.Context, *command.Session, recovery.Replacement) (bool, error)

// restoreIfEmpty gives an empty machine the node kit of the master that it replaces.
func (restore KitRestorer) restoreIfEmpty(ctx context.Context, j *plancmd.Joined, k changeKind,
	b membership.Basis,
) error {
	if b.Removes == 0 || j.NoStore() || j.State.Phase != plan.Open || j.State.Steps[step.Configure] != nil {
		return nil
	}
	site, err := j.Site()
	if err != nil {
		return err
	}
	site.Host.SetAside, site.Host.Image = k.setAside, k.image
	_, lacks := site.Host.Prospect(b)
	restored, err := restore(ctx, j.Session, recovery.Replacement{
		Member: b.Removed().Name, Empty: site.Host.NeedsKit(ctx, j.Plan, b),
		Signed: errors.Is(lacks, setup.ErrNoPKI) && !site.Host.Machine.HasMember() &&
			address.In(b.Removed().PeerURLs, b.Adds.PeerURL),
		ClearStray: func(ctx context.Context) error { return site.ClearStray(ctx, j.Plan, j.Note) },
	})
	if err != nil || !restored {
		return err
	}
	return k.Prepare(ctx, j) // with the kit's certificates
}

// noteEmptyMachine says what a person must bring to a new machine before the printed command works there.
func noteEmptyMachine(ctx context.Context, all *plancmd.Plans, b membership.Basis) {
	if b.Adds == nil {
		return
	}
	if all.Config.Trust.RosterKey != "" {
		all.Note("on an empty machine, first paste the recovery card; to print it here: %s",
			hint.F("{steward setup --card}"))
	} else if file := all.Config.S3.CAFile; file != "" {
		all.Note("an empty machine first needs a copy of %s", file)
	}
	if strings.HasPrefix(all.Config.Store, "s3:") {
		all.Note("without S3 keys of its own, it needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	old := b.Removed()
	r, err := all.Repository(ctx)
	if err != nil || !address.In(old.PeerURLs, b.Adds.PeerURL) {
		return
	}
	if hosts, _ := kits.Of(r.Documents()).Hosts(ctx); slices.Contains(hosts, old.Name) {
		all.Note("it can restore the node kit of %s, with the age identity and keys that have both the backup and the restore role", old.Name)
	}
}

// noteControlPlane warns if a master of Kubernetes has got only its etcd.
func noteControlPlane(s *command.Session, b membership.Basis) {
	if b.Like != nil && b.Like.Kind == host.StaticPod && len(s.Machine().Part("kube-apiserver")) == 0 {
		s.Note("this machine runs etcd, but no API server; if it needs one, see docs/restore/new-machines.md")
	}
}
