package membercmd

import (
	"context"
	"slices"

	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/membership"
	"etcd-steward/membership/operate"
)

// ChangeKind returns the kind of the plans that add, replace, remove, promote or update a member.
func ChangeKind() plancmd.Kind { return changeKind{} }

// changeKind has the choices of a machine that becomes a member.
type changeKind struct {
	plancmd.Base
	setAside bool
	image    string
}

func (changeKind) Owns(name string) bool {
	return slices.Contains([]string{
		membership.KindAdd, membership.KindReplace, membership.KindRemove, membership.KindPromote,
		membership.KindUpdate,
	}, name)
}

func (k changeKind) Prepare(_ context.Context, j *plancmd.Joined) error {
	site, err := j.Site()
	if err != nil {
		return err
	}
	site.Host.SetAside, site.Host.Image = k.setAside, k.image
	cl, err := j.Cluster()
	if err != nil {
		return err
	}
	j.Runner.Actions = site.Actions()
	return operate.ReachAsMember(site, *cl, j.Plan)
}
