package lives

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/integration/lab"
)

// startApart starts each member in the network of its master, at etcd's own ports.
func (e *realEtcd) startApart(l Life, w *wires, o lab.EtcdOptions) {
	var members []*lab.EtcdMember
	var all []int
	for i := range l.Masters() {
		name := fmt.Sprint("m", i)
		if l.Has("freeze") {
			w.mountDisk(filepath.Join(o.Dir, name))
		}
		members = append(members, &lab.EtcdMember{
			Name: name, DataDir: filepath.Join(o.Dir, name, "data"), PeerURL: "http://" + w.address(i) + ":2380",
			Host: w.address(i), Enter: enter(w.spaces[i].PID()),
		})
		all = append(all, i)
	}
	o.TLS = l.needsTLS()
	o.ExtraArgs = []string{"--bcrypt-cost=4"}
	e.cluster = lab.StartEtcdMembers(e.t, o, members)
	if l.needsPassword() {
		e.cluster.RequireLogin(e.t)
	}
	e.connect(all...)
}

// connect replaces the client. One with new endpoints would use its old connections for a while.
func (e *realEtcd) connect(masters ...int) {
	if e.connected != nil {
		_ = e.connected.Close()
	}
	e.connected = nil
	e.used = masters
}

func (e *realEtcd) HaltMember(i int) { e.cluster.Stop(i) }

func (e *realEtcd) BootMember(i int, flags ...string) {
	var peers []string
	for _, m := range e.cluster.Members {
		peers = append(peers, m.Name+"="+m.PeerURL)
	}
	usual := []string{"--force-new-cluster=false", "--initial-cluster=" + strings.Join(peers, ",")}
	e.cluster.RestartWith(e.t, i, append(usual, flags...)...)
}

func (e *realEtcd) WipeMember(i int) { check(e.t, os.RemoveAll(e.cluster.DataDir(i))) }

func (e *realEtcd) EditMember(i int, edit func(path string) error) {
	check(e.t, edit(DatabaseIn(e.cluster.DataDir(i))))
}

// memberIDs returns the ID of each master's member; 0 if it has none.
func (e *realEtcd) memberIDs() []uint64 {
	ids := make([]uint64, len(e.cluster.Members))
	e.ask(nil, func(ctx context.Context) error {
		list, err := pb.NewClusterClient(e.client().ActiveConnection()).MemberList(ctx,
			&pb.MemberListRequest{Linearizable: true})
		for _, listed := range list.GetMembers() {
			isListed := func(m *lab.EtcdMember) bool { return m.PeerURL == listed.PeerURLs[0] }
			ids[slices.IndexFunc(e.cluster.Members, isListed)] = listed.ID
		}
		return err
	})
	return ids
}

func (e *realEtcd) Lead(i int) {
	ids := e.memberIDs()
	e.ask(nil, func(ctx context.Context) error {
		status, err := e.client().Status(ctx, e.cluster.Endpoint(i))
		if err != nil || status.Leader == ids[i] {
			return err
		}
		if status.Leader == 0 || !slices.Contains(ids, status.Leader) {
			return rpctypes.ErrNoLeader
		}
		leader := e.cluster.ClientOf(e.t, slices.Index(ids, status.Leader))
		defer func() { _ = leader.Close() }()
		return errorOf(leader.MoveLeader(ctx, ids[i]))
	})
}

func (e *realEtcd) RemoveMember(i int) {
	id := e.memberIDs()[i]
	if id != 0 {
		e.ask(rpctypes.ErrMemberNotFound, func(ctx context.Context) error {
			return errorOf(e.client().MemberRemove(ctx, id))
		})
	}
}

func (e *realEtcd) AddMember(i int) {
	var peers []string
	for k, id := range e.memberIDs() {
		if id != 0 || k == i {
			peers = append(peers, e.cluster.Members[k].Name+"="+e.cluster.PeerURL(k))
		}
	}
	e.ask(rpctypes.ErrPeerURLExist, func(ctx context.Context) error {
		return errorOf(e.client().MemberAdd(ctx, []string{e.cluster.PeerURL(i)}))
	})
	e.WipeMember(i)
	e.BootMember(i, "--initial-cluster-state=existing", "--initial-cluster="+strings.Join(peers, ","))
	e.cluster.WaitHealthy(e.t, i)
}

func (e *realEtcd) SetCorrupt(i int, raised bool) {
	request := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_CORRUPT}
	if raised {
		request.Action = pb.AlarmRequest_ACTIVATE
	}
	if i >= 0 {
		request.MemberID = e.memberIDs()[i]
	}
	e.ask(nil, func(ctx context.Context) error {
		return errorOf(pb.NewMaintenanceClient(e.client().ActiveConnection()).Alarm(ctx, request))
	})
}
