package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

var restoreCode = regexp.MustCompile(`asks for this code: ([0-9A-Z-]{29})\n`)

// restoreAll types the commands of a restore: the first one on m1, `steward restore run` on the others. The
// identity is on m1 alone. It returns the output of m1.
func (f *fleet) restoreAll(args ...string) string {
	f.t.Helper()
	return f.restoreAllBy("plan", args...)
}

func (f *fleet) restoreAllBy(command string, args ...string) string {
	f.t.Helper()
	m1 := f.n.Machines[0]
	m1.WriteFile(f.t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")
	all := append([]string{"restore", command, "--identity", "/root/identity.txt", "--yes"}, args...)
	first := m1.Exec(f.t, stewardArgs(all...)...)
	var code string
	lab.Eventually(f.t, time.Minute, "the plan's code is printed", func() error {
		select {
		case <-first.Done():
			f.t.Fatalf("steward restore plan: %v\n%s", first.Err(), first.Tail(8<<10))
		default:
		}
		found := restoreCode.FindStringSubmatch(first.Tail(64 << 10))
		if found == nil {
			return errors.New("not yet")
		}
		code = found[1]
		return nil
	})
	var others []*machines.Process
	for _, m := range f.n.Machines[1:] {
		run := append([]string{"env", "STEWARD_PLAN_CODE=" + code}, stewardArgs("restore", "run", "--yes")...)
		others = append(others, m.Exec(f.t, run...))
	}
	for _, p := range append(others, first) {
		f.end(p)
	}
	return first.Tail(64 << 10)
}

// TestMachinesRestore restores a live cluster of three masters to a moment before a mistake, with one command
// on each. The writes go on until the cluster is stopped.
func TestMachinesRestore(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleet(t, 3, 3, machines.EtcdOptions{})
	f.startDaemon(f.n.Machines[0])
	good := f.makeMistake()
	f.checkDryRuns(fmt.Sprint(good.Header.Revision))
	printed := f.restoreUnderLoad(good)
	wantOneScreen(t, manual.Shows(t, "restore-plan", printed), "leave this running")
	findAdvice(t, machines.Result{Stdout: printed}, `Lost: .* 11 deleted, .* Machines: etcd1 \(this one\), etcd., etcd. `+
		`.* THIS CLUSTER WORKS.* replace NAME leave this running`)
	f.restoreSingle()
}

// TestMachinesRestorePods does the same with static pods whose kubelets stop none of them. The API servers
// are real; controller managers and schedulers do nothing.
func TestMachinesRestorePods(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleet(t, 3, 3, machines.EtcdOptions{
		Flavour: machines.StaticPod, Kubelet: machines.Kubelet{Unsynced: true},
	})
	f.n.Machines[0].Script(t, "chgrp steward /etc/steward/steward.yaml; systemctl start stewardd")
	for _, m := range f.c.Members {
		f.c.RunAPIServer(t, m)
		for _, name := range []string{"kube-controller-manager", "kube-scheduler"} {
			m.Must(t, "cp", "/bin/sleep", "/usr/local/bin/"+name)
			m.WriteFile(t, "/etc/kubernetes/manifests/"+name+".yaml",
				strings.Replace(machines.IdlePod(name, "infinity"), "[pause", "["+name, 1), 0o600, "")
		}
	}
	controlPlane := func() (pids []string) {
		for _, m := range f.c.Members {
			f.c.WaitAPIServer(t, m)
			for _, pid := range strings.Fields(awaitProcesses(t, m.Machine, "^[^ ]*kube-", 3)) {
				pids = append(pids, m.Name+"/"+pid)
			}
		}
		return pids
	}
	before, cli := controlPlane(), f.c.Client(t)
	if _, err := cli.Put(t.Context(), "/registry/masterleases/192.0.2.7", "it is gone"); err != nil {
		t.Fatal(err)
	}
	printed := f.restoreUnderLoad(f.makeMistake())
	if !strings.Contains(printed, "NOT VERIFIED: API servers on other machines must be started first") {
		t.Errorf("no warning about Kubernetes:\n%s", printed)
	}
	for _, pid := range controlPlane() {
		if slices.Contains(before, pid) {
			t.Errorf("process %s was not fenced", pid)
		}
	}
	lab.Eventually(t, time.Minute, "only living API servers have leases", func() error {
		got, err := cli.Get(t.Context(), "/registry/masterleases/", clientv3.WithPrefix())
		if err == nil && got.Count != 3 {
			err = fmt.Errorf("there are %v", got.Kvs)
		}
		return err
	})
}

// makeMistake creates 1 key, deletes 11 and changes 2, and returns all keys as they were before. The change
// log has both states.
func (f *fleet) makeMistake() *clientv3.GetResponse {
	t, cli := f.t, f.c.Client(f.t)
	recorded := map[string]*machines.Cluster{"main": f.c}
	f.putRecorded(recorded, "good")
	for i := range 50 {
		if _, err := cli.Put(t.Context(), fmt.Sprint("kept/", i), "good"); err != nil {
			t.Fatal(err)
		}
	}
	good := f.keysAt(cli, 0)
	if _, err := cli.Txn(t.Context()).Then(
		clientv3.OpPut("kept/new", "bad"), clientv3.OpDelete("kept/1", clientv3.WithPrefix()),
		clientv3.OpPut("kept/2", "bad"), clientv3.OpPut("kept/3", "bad"),
	).Commit(); err != nil {
		t.Fatal(err)
	}
	f.putRecorded(recorded, "bad")
	return good
}

// checkDryRuns reads what a person is told before saying yes.
func (f *fleet) checkDryRuns(revision string) {
	t, m := f.t, f.c.Members[0]
	m.WriteFile(t, ordealIdentity, f.identity.String()+"\n", 0o600, "")
	flags := []string{"--to-revision", revision, "--dry-run", "--identity", ordealIdentity}
	findAdvice(t, f.run(4, m.Machine, append([]string{"restore", "plan", "--single", "--gone", "etcd2,etcd3"}, flags...)...),
		"still answer: etcd2, etcd3")
	r := f.run(0, m.Machine, append([]string{"restore", "plan", "-o", "wide"}, flags...)...)
	for _, want := range []string{
		`Cluster ID: \w+ \(was \w+\) Token: \S+`, `bumped by 1000000000 \(beyond the highest known revision`,
		`CREATED DELETED CHANGED kept 1 11 2 `, "THIS CLUSTER WORKS: 3 of 3", "Trial: rebuilt",
		"the clients of this etcd are not part of this plan",
	} {
		findAdvice(t, r, want)
	}
	m.Script(t, "systemctl stop etcd; mv /var/lib/etcd /var/lib/aside")
	for _, command := range [][]string{{"restore"}, {"restore", "data-dir"}} {
		findAdvice(t, f.run(0, m.Machine, append(command, flags...)...),
			`Into: /var/lib/etcd Owner: .*etcd.* Member: etcd1 .* Cluster: etcd1=.*etcd2=.*etcd3=`)
	}
	m.Script(t, "mv -T /var/lib/aside /var/lib/etcd; systemctl start etcd")
	f.c.WaitHealthy(t)
}

// restoreUnderLoad restores the revision of good, and wants exactly its keys on every member. It returns the
// output of m1.
func (f *fleet) restoreUnderLoad(good *clientv3.GetResponse) string {
	t, m1, old := f.t, f.n.Machines[0], good.Header.Revision
	w := machines.Write(t, f.c.ClientConfig(t), machines.WriterOptions{})
	printed := f.restoreAll("--to-revision", fmt.Sprint(old))
	w.Report() // it wrote to the lost history
	f.c.WaitHealthy(t)
	same := func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }
	restored, hashes, id := old+1_000_000_000, map[uint32]bool{}, uint64(0)
	for _, m := range f.c.Members {
		one := f.c.Client(t, m.Endpoint)
		if now := f.keysAt(one, restored); !slices.EqualFunc(now.Kvs, good.Kvs, same) {
			t.Errorf("the %d keys of %s differ from the %d before", now.Count, m.Name, good.Count)
		}
		hash, err := one.HashKV(t.Context(), m.Endpoint, restored+1)
		if err != nil {
			t.Fatal(err)
		}
		hashes[hash.Hash], id = true, hash.Header.ClusterId
		_, err = one.Get(t.Context(), "key", clientv3.WithRev(old))
		if !errors.Is(err, rpctypes.ErrCompacted) {
			t.Errorf("%s: a client of the old history gets %v, want %v", m.Name, err, rpctypes.ErrCompacted)
		}
		m.Must(t, "sh", "-c", "test -d /var/lib/etcd/member && ls -d /var/lib/etcd.bak-*")
	}
	if len(hashes) != 1 || id == good.Header.ClusterId {
		t.Errorf("cluster %x has the hashes %v", id, hashes)
	}
	findAdvice(t, f.run(0, m1, "restore", "status"), "done")
	return printed
}

// restoreSingle loses all masters but one, and restores that one alone.
func (f *fleet) restoreSingle() {
	f.t.Helper()
	var gone []string
	for _, m := range f.c.Members[1:] {
		m.Systemctl(f.t, "disable", "--now", "etcd")
		gone = append(gone, m.MemberName)
	}
	m := f.c.Members[0]
	f.run(0, m.Machine, "restore", "run", "--single", "--gone", strings.Join(gone, ","), "--identity",
		"/root/identity.txt", "--yes")
	cli := f.c.Client(f.t, m.Endpoint)
	list, err := cli.MemberList(f.t.Context())
	if err != nil || len(list.Members) != 1 {
		f.t.Errorf("the members are %v, %v", list, err)
	}
	if got, err := cli.Get(f.t.Context(), "kept/1"); err != nil || len(got.Kvs) != 1 {
		f.t.Errorf("a key is %v, %v", got, err)
	}
	f.secretsAreGone()
}

// secretsAreGone wants the keys of backups to have left the store with the plans that needed them: those of
// several masters, and of a single one.
func (f *fleet) secretsAreGone() {
	f.t.Helper()
	st, err := store.Open(f.t.Context(), f.s3.StoreConfig())
	if err != nil {
		f.t.Fatal(err)
	}
	sizes := map[string]int64{}
	for info, err := range st.List(f.t.Context(), "main/coordination/plans/", "") {
		if err != nil {
			f.t.Fatal(err)
		}
		if strings.HasSuffix(info.Key, "/secret.json") {
			sizes[info.Key] = info.Size
		}
	}
	empty := slices.Min(slices.Collect(maps.Values(sizes)))
	for key, size := range sizes {
		if size != empty || len(sizes) != 2 {
			f.t.Errorf("%s has %d bytes, an empty one %d; want two plans", key, size, empty)
		}
	}
}

// startDaemon starts stewardd as docs/start/install.md does on kubespray's masters.
func (f *fleet) startDaemon(m *machines.Machine) {
	f.t.Helper()
	text, err := os.ReadFile(lab.Path("systemd/10-kubespray.conf"))
	if err != nil {
		f.t.Fatal(err)
	}
	m.WriteFile(f.t, "/etc/systemd/system/stewardd.service.d/10-kubespray.conf",
		strings.ReplaceAll(string(text), "HOSTNAME", m.Name), 0o644, "")
	m.Script(f.t, "chgrp steward /etc/steward/steward.yaml; systemctl daemon-reload")
	m.Systemctl(f.t, "start", "stewardd")
}

// keysAt returns all keys; 0 is the newest revision.
func (f *fleet) keysAt(cli *clientv3.Client, at int64) *clientv3.GetResponse {
	f.t.Helper()
	all, err := cli.Get(f.t.Context(), "\x00", clientv3.WithFromKey(), clientv3.WithRev(at))
	if err != nil {
		f.t.Fatal(err)
	}
	return all
}

// recordedTo returns the newest revision that can be restored, by the output of `backup list -o json`.
func recordedTo(text string) (newest int64) {
	var list backup.Listing
	if json.Unmarshal([]byte(text), &list) != nil || list.AnyMoment == nil {
		return 0
	}
	for _, w := range list.AnyMoment.Windows {
		newest = max(newest, int64(w.To))
	}
	return newest
}
