package change

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

// TestLearnerFollowsChange lets a waiting member take the only place for a learner as soon as a plan has
// freed that place.
func TestLearnerFollowsChange(t *testing.T) {
	slow(t)
	t.Parallel()
	changes := map[string]func(*rig) (plan.Plan, error){
		"removal": func(r *rig) (plan.Plan, error) {
			added, err := r.ClientOf(r.t, 0).MemberAddAsLearner(r.t.Context(),
				[]string{"http://" + lab.FreeAddr(r.t)})
			if err != nil {
				return plan.Plan{}, err
			}
			return r.origin("").Remove(membership.ID(added.Member.GetID()).String())
		},
		"promotion": func(r *rig) (plan.Plan, error) {
			learner := r.Members[lateLearner(r.t, r)]
			return r.origin("").Promote(learner.Name)
		},
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, lab.EtcdOptions{})
			p, _ := r.open(change(r))
			site, hasJoined := r.site(), false
			site.Access.DialOptions = []grpc.DialOption{afterChange(func() {
				lab.Eventually(t, 20*time.Second, "etcd takes a learner", func() error {
					_, err := r.ClientOf(t, 0).MemberAddAsLearner(t.Context(), []string{"http://" + lab.FreeAddr(t)})
					return err
				})
				hasJoined = true
			})}
			err := r.runner("op", site.Actions()).Run(within(t, time.Minute), p, membership.Operator)
			if !hasJoined {
				err = errors.Join(err, errors.New("no learner has followed the change"))
			}
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// afterChange calls follow before the caller hears that etcd has removed or promoted a member.
func afterChange(follow func()) grpc.DialOption {
	changes := []string{pb.Cluster_MemberRemove_FullMethodName, pb.Cluster_MemberPromote_FullMethodName}
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, request, reply any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, request, reply, conn, opts...)
		if err == nil && slices.Contains(changes, method) {
			follow()
		}
		return err
	})
}

// TestGuardLastsUntilLastChange gives each kind of plan its member lists in order. Only the last one is free
// of the guard, and only in the plan's own cluster.
func TestGuardLastsUntilLastChange(t *testing.T) {
	const oldURL, newURL = "http://a:2380", "http://b:2380"
	type list = []membership.Spec
	stays := membership.Spec{ID: 1, Name: "m0", PeerURLs: []string{"http://m0:2380"}}
	old := membership.Spec{ID: 2, Name: "m1", PeerURLs: []string{oldURL}}
	added := membership.Spec{ID: 3, PeerURLs: []string{newURL}, Learner: true}
	started, voter, unstarted, moved, advertised := added, added, added, old, old
	started.Name, voter.Name, voter.Learner, unstarted.Learner = "m1", "m1", false, false
	moved.PeerURLs, advertised.ClientURLs = []string{newURL}, []string{"http://a:2379"}
	newcomer := &membership.Newcomer{Name: "m1", PeerURL: newURL}
	for name, c := range map[string]struct {
		basis membership.Basis
		lists []list
	}{
		"remove":  {membership.Basis{Removes: 2}, []list{{old}, {}}},
		"promote": {membership.Basis{Promotes: 3}, []list{{started}, {}, {voter}}},
		"add":     {membership.Basis{Adds: newcomer}, []list{{}, {added}, {started}, {unstarted}, {voter}}},
		"replace": {membership.Basis{Removes: 2, Adds: newcomer}, []list{{old}, {}, {old, voter}, {voter}}},
		"move": {
			membership.Basis{Updates: &membership.Address{ID: 2, PeerURLs: moved.PeerURLs}},
			[]list{{old}, {}, {moved}},
		},
		"advertise": {
			membership.Basis{Updates: &membership.Address{
				ID: 2, PeerURLs: old.PeerURLs, ClientURLs: advertised.ClientURLs,
			}},
			[]list{{old}, {advertised}},
		},
	} {
		c.basis.ClusterID, c.basis.Members = 7, append(list{stays}, c.lists[0]...)
		for i, specs := range c.lists {
			for _, id := range []membership.ID{7, 8} {
				cluster := &membership.Cluster{ID: id}
				for _, s := range append(list{stays, {ID: 9, Learner: true}}, specs...) {
					cluster.Members = append(cluster.Members, membership.Member{Spec: s})
				}
				if got := hasAllChanges(cluster, c.basis); got != (id == 7 && i == len(c.lists)-1) {
					t.Errorf("%s, list %d of cluster %s: all changes are made: %t", name, i, id, got)
				}
			}
		}
	}
}
