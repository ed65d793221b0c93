package cli

import (
	"os"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestMachinesCopy restores three masters from a copy while the first store is down. The other masters find
// the plan without a flag. Afterwards the first store accepts the new cluster by the command that was
// printed.
func TestMachinesCopy(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	all := newFleet(t, 3, 3, machines.EtcdOptions{})
	f := mishaps{all, all.n.Machines[0], all.n.Machines[1], all.n.Machines[2]}
	far := lab.StartS3(t, lab.S3Options{Host: f.n.HostIP})
	ca, err := os.ReadFile(far.CA.File)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range f.n.Machines {
		for name, text := range map[string]string{
			"copy-access-key-id": far.Access, "copy-secret-access-key": far.Secret, "copy-ca": string(ca),
		} {
			m.WriteFile(t, "/etc/steward/credentials/"+name, text, 0o600, "")
		}
		m.Script(t, "echo 'copies: [{store: "+far.URL()+`, s3: {endpoint: "`+far.Endpoint+`"}}]' `+
			">> /etc/steward/steward.yaml")
	}
	f.putKey("good")
	f.run(0, f.m1, "backup", "create")
	f.run(0, f.m1, "backup", "copy", "--to", "second")
	f.putKey("bad")
	f.noSecondPlan()
	f.s3.Kill()
	out := f.restoreAll()
	for _, want := range []string{"USING COPY second", "steward restore run --store second", adoptAfterCopy} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
	wantValue(t, f.c, "good")
	f.s3.Restart()
	f.says(f.run(0, f.m1, "backup", "create"), "break in history")
	f.run(0, f.m1, strings.Fields(adoptAfterCopy)[1:]...)
	f.run(0, f.m1, "backup", "copy", "--to", "second")
}

// noSecondPlan opens a plan in the first store. No other one can begin in the copy, even if that store fails.
func (f mishaps) noSecondPlan() {
	f.m1.WriteFile(f.t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")
	first := f.open()
	f.printed(first, "not started yet")
	first.Kill()
	<-first.Done()
	again := []string{"restore", "plan", "--identity", "/root/identity.txt", "--yes"}
	f.says(f.run(4, f.m2, append(again, "--store", "second")...), "in progress in store first")
	f.s3.Kill()
	f.says(f.run(4, f.m1, again...), "in the middle of restore")
	f.s3.Restart()
	f.run(0, f.m1, "restore", "rollback", "--yes")
}
