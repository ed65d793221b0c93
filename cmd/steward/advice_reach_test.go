package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/lab"
)

var reachAdvice = []adviceCase{
	{"an endpoint that is no member", []health.Kind{"endpoint"}, func(t *testing.T, f *follower) {
		f.startBare(lab.EtcdOptions{})
		f.endpoints = []string{f.Endpoint(0), "http://" + lab.FreeAddr(t)}
		f.follow()
	}},
	{"endpoints of two clusters", []health.Kind{"cluster-differs"}, func(t *testing.T, f *follower) {
		f.startBare(lab.EtcdOptions{Members: 3})
		other := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true, Token: "other"})
		f.endpoints = []string{other.Endpoint(0), f.Endpoint(0)}
		f.follow()
	}},
	{"a machine with the data of another cluster", []health.Kind{"cluster-differs"}, adviseForeignData},
	{"a loopback address as client URL", []health.Kind{"misrouted"}, adviseLoopback},
	{"a peer URL that nobody reaches", []health.Kind{"peer-unreachable"}, func(t *testing.T, f *follower) {
		f.start(lab.EtcdOptions{Members: 3})
		f.address = strings.TrimPrefix(f.PeerURL(2), "http://")
		id := f.idOf(2)
		lab.Eventually(t, time.Minute, "etcd accepts the peer URL", func() error {
			_, err := f.ClientOf(t, 0).MemberUpdate(t.Context(), id, []string{"http://" + lab.FreeAddr(t)})
			return err
		})
		f.follow()
	}},
	{"a leader that stands still", []health.Kind{"read-fails"}, func(t *testing.T, f *follower) {
		f.startBare(lab.EtcdOptions{Members: 3, ExtraArgs: []string{
			"--election-timeout", "30000",
			"--heartbeat-interval", "1000",
		}})
		leader := f.Leader(t)
		f.endpoints = f.Endpoints()
		resume := f.Pause(t, leader)
		f.advises("read-fails", "steward health")
		resume()
		f.follow()
	}},
	{"authentication without a user", []health.Kind{"auth-refused"}, adviseUser},
}

// adviseLoopback has a member that listens on its own address and advertises a loopback address.
func adviseLoopback(t *testing.T, f *follower) {
	var members []*lab.EtcdMember
	for i, host := range []string{"127.0.0.1", "127.0.0.2", "127.0.0.1"} {
		name, peer := fmt.Sprint("m", i), strings.Replace(lab.FreeAddr(t), "127.0.0.1", host, 1)
		members = append(members, &lab.EtcdMember{Name: name, DataDir: f.path(name), PeerURL: "http://" +
			peer})
	}
	f.Cluster = lab.StartEtcdMembers(t, withLog(lab.EtcdOptions{UnsafeNoFsync: true}), members)
	f.backUp()
	f.Stop(1)
	listens := strings.Replace(f.Endpoint(1), "127.0.0.1", "127.0.0.2", 1)
	f.RestartWith(t, 1, "--listen-client-urls", listens)
	f.Members[1].Endpoint = listens
	f.WaitHealthy(t)
	f.follow()
}

func adviseForeignData(t *testing.T, f *follower) {
	f.start(lab.EtcdOptions{Members: 3})
	f.Kill(2)
	if err := os.RemoveAll(f.DataDir(2)); err != nil {
		t.Fatal(err)
	}
	f.RestartWith(t, 2, "--initial-cluster", "m2="+f.PeerURL(2), "--initial-cluster-token", "other")
	f.WaitHealthy(t)
	f.follow()
}

// adviseUser sets the advised user in steward.yaml.
func adviseUser(t *testing.T, f *follower) {
	f.startBare(lab.EtcdOptions{})
	cli := f.Client(t)
	_, err := cli.UserAdd(t.Context(), "root", "secret")
	if err == nil {
		_, err = cli.UserGrantRole(t.Context(), "root", "root")
	}
	if err == nil {
		_, err = cli.AuthEnable(t.Context())
	}
	if err == nil {
		err = os.WriteFile(f.path("password"), []byte("secret\n"), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	f.advises("auth-refused", "to a user with the role root")
	f.settings = append(f.settings, "username: root", "password_file: "+f.path("password"))
	f.follow()
}
