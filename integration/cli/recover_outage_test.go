package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

const printedWayBack = `steward recover --to-revision \d+ --ssh [^\r\n]+`

// TestWayBackIsWhole: it is printed only if the store has the last write, and then it has all of them.
func TestWayBackIsWhole(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 3, machines.EtcdOptions{})
	m1 := d.c.Members[0]
	d.write(m1)
	back := fmt.Sprint(d.overSSH(), " --to-revision ", d.awaitStored(m1))
	client := d.c.Client(t, d.c.Endpoints()...)
	ctx, stop := context.WithCancel(t.Context())
	acknowledged := make(chan int64)
	go func() { // it counts the keys until the revision leaps, which is the restored cluster's
		var keys int64
		for ctx.Err() == nil {
			try, cancel := context.WithTimeout(ctx, time.Second)
			resp, err := client.Put(try, fmt.Sprint("/late/", keys), "")
			if cancel(); err == nil && resp.Header.Revision < 1e9 {
				keys++
			}
		}
		acknowledged <- keys
	}()
	screen := d.recovers(d.laptop, back)
	stop()
	want := <-acknowledged
	d.recovers(d.laptop, printed(t, screen, printedWayBack))
	got := forge.Must(d.c.Client(t, m1.Endpoint).Get(t.Context(), "/late/", clientv3.WithPrefix(), clientv3.WithCountOnly()))
	if got.Count < want || want == 0 {
		t.Errorf("%d of %d keys are back", got.Count, want)
	}

	d.write(m1)
	back = fmt.Sprint(d.overSSH(), " --to-revision ", d.awaitStored(m1)-1)
	for _, m := range d.c.Members {
		m.Systemctl(t, "stop", "stewardd")
	}
	d.write(m1)
	screen = d.recovers(d.laptop, back)
	if !strings.Contains(screen, "LACKS the discarded writes") || strings.Contains(screen, "take the restore back") {
		t.Fatal("want the missing revisions, and no way back")
	}
	holder := d.n.Machine(strings.Fields(printed(t, screen, `old\s+data\s+on\s+m\d`))[3])
	all := slices.Clone(d.n.Machines)
	all[slices.Index(all, holder)], all[0] = all[0], holder
	d.recoversOnEach(printed(t, screen, `steward recover --from-file \S+`), all...)
	got = forge.Must(d.c.Client(t, m1.Endpoint).Get(t.Context(), "/written/", clientv3.WithPrefix(), clientv3.WithCountOnly()))
	if got.Count != int64(d.written) {
		t.Errorf("%d of %d keys are back from the old data", got.Count, d.written)
	}

	d.write(m1)
	back = fmt.Sprint(d.overSSH(), " --wiped m1,m2,m3 --to-revision ", d.awaitStored(m1)-1)
	for _, m := range d.c.Members {
		d.loseData(m)
	}
	d.wantAll(d.recovers(d.laptop, back), "no master could tell of later ones")
}

// TestOutageWithSlowKubelet restores while clients write, and one kubelet does not react at all. Neither a
// rollback nor the way back loses a write.
func TestOutageWithSlowKubelet(t *testing.T) {
	lab.Soak(t)
	d := newKubeadmDesk(t)
	masters, slow := d.n.Machines, d.n.Machines[1]
	wantAll := func(names []string) {
		t.Helper()
		have := strings.Fields(d.site.m1.Script(t, adminKubectl+"-n default get configmap -o name"))
		isThere := func(name string) bool { return slices.Contains(have, "configmap/"+name) }
		if lost := slices.DeleteFunc(names, isThere); len(lost) > 0 {
			t.Fatalf("lost: %v", lost)
		}
	}
	back := d.overSSH() + " --to-time " + time.Now().UTC().Format(time.RFC3339)
	d.awaitRecorded()
	for _, step := range []string{"stopping etcd and", "starting etcd on the new"} {
		writer := machines.WriteThroughAPI(t, masters...)
		slow.Must(t, "pkill", "-STOP", "-x", "kubelet")
		run := d.begins(d.laptop, back)
		d.attend(step, func() bool { return strings.Contains(run.seen(), step) }, run)
		time.Sleep(time.Second)
		d.kill(run, masters...)
		slow.Must(t, "pkill", "-CONT", "-x", "kubelet")
		var rollbacks []*sitting
		for _, m := range masters {
			rollbacks = append(rollbacks, d.begins(m, "steward restore rollback --yes"))
		}
		if code, _ := d.outcome(rollbacks...); code != 0 {
			t.Fatalf("the rollback exits with %d", code)
		}
		writer.Finish(t)
		d.recovers(d.laptop, d.overSSH())
		wantAll(writer.Written())
	}

	writer := machines.WriteThroughAPI(t, masters...)
	old := strings.Fields(slow.Must(t, "pgrep", "^(etcd|kube-)"))
	slow.Must(t, "pkill", "-STOP", "-x", "kubelet")
	run := d.begins(d.laptop, back)
	d.attend("the fence", func() bool { return strings.Contains(run.seen(), "starting etcd on the new") }, run)
	names := writer.Written()
	_, screen := d.outcome(run)
	writer.Finish(t)
	now := strings.Fields(slow.Must(t, "pgrep", "^(etcd|kube-)"))
	stillRuns := func(pid string) bool { return slices.Contains(now, pid) }
	if len(now) != len(old) || slices.ContainsFunc(old, stillRuns) {
		t.Errorf("the processes were %v, and are %v", old, now)
	}
	d.recovers(d.laptop, printed(t, screen, printedWayBack))
	wantAll(names)
}
