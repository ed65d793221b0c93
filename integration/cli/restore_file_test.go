package cli

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

const cronSnapshot = "/root/snapshot.db.gz"

// restoresFile types the manual's command for a snapshot file.
func (j *journey) restoresFile(m *machines.Machine) string {
	screen := j.types(m, j.readsFileRestore(cronSnapshot))
	wantOneScreen(j.f.t, screen, "Restore the cluster?")
	return screen
}

func (j *journey) readsFileRestore(file string) string {
	page, err := os.ReadFile(lab.Path("docs/restore/cluster.md"))
	if err != nil {
		j.f.t.Fatal(err)
	}
	return strings.Replace(j.reads(string(page), "steward restore plan --from-file"), "snapshot.db.gz", file, 1)
}

// wantOneScreen checks what a terminal shows before a question.
func wantOneScreen(t *testing.T, output, question string) {
	t.Helper()
	const eraseAbove = "\x1b[A\x1b[K"
	before, _, asked := strings.Cut(output, question)
	var shown []string
	for line := range strings.Lines(before) {
		shown = append(shown[:max(0, len(shown)-strings.Count(line, eraseAbove))],
			strings.TrimRight(strings.ReplaceAll(line, eraseAbove, ""), "\r\n"))
	}
	for _, line := range shown {
		if utf8.RuneCountInString(line) > 80 {
			t.Errorf("wider than 80 columns: %q", line)
		}
	}
	if !asked || len(shown) > 25 {
		t.Errorf("want %q after at most 25 lines:\n%s", question, strings.Join(shown, "\n"))
	}
}

// restoreFromFile brings a deleted object back before steward was ever set up.
func (s *kubeadmSite) restoreFromFile() {
	t, m := s.t, s.m1
	uid := m.Script(t, adminKubectl+"create configmap prices -o jsonpath={.metadata.uid}")
	m.Install(t, lab.Tool(t, "etcdctl"), "/root/etcdctl")
	m.Script(t, `cd /etc/kubernetes/pki/etcd
		/root/etcdctl --cacert ca.crt --cert server.crt --key server.key snapshot save /root/snapshot.db
		gzip /root/snapshot.db`)
	m.Script(t, adminKubectl+"delete configmap prices")
	j := s.journey(2)
	j.types(m, "steward health")
	if !strings.Contains(manual.Shows(t, "restore-file", j.restoresFile(m)), "Reconciled: ") {
		t.Error("the restore has not checked Kubernetes")
	}
	wantShell(t, m, 0, "^"+uid+"$", adminKubectl+"get configmap prices -o jsonpath={.metadata.uid}")
}

// TestRestoreFile restores Debian's etcd, which has no settings, without a store or a configuration.
func TestRestoreFile(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := &fleet{t: t, n: machines.Start(t, machines.Options{Count: 1})}
	m := f.n.Machines[0]
	m.InstallDebianEtcd(t)
	m.InstallSteward(t)
	m.Install(t, machines.TestsOf(t, "cmd/steward"), "/usr/local/bin/"+mortalName)
	m.Script(t, "cd /root; etcdctl put key good; etcdctl snapshot save snapshot.db; gzip snapshot.db; etcdctl put key bad")
	const (
		plan   = "steward restore plan --yes --from-file " + cronSnapshot
		killed = deathVariable + "='prints verify-m1' mortal-" + plan + " --skip-check trial || :"
		get    = "etcdctl get key -w fields"
	)
	wantShell(t, m, 2, "--from-file FILE", "steward restore plan")
	wantShell(t, m, 2, "--to-time cannot be combined", plan+" --to-time -5m")
	wantShell(t, m, 2, "a store that all machines share", plan+" --then-grow")
	wantShell(t, m, 0, "/mnt/away", "! "+plan+" --no-encryption --store /mnt/away/store")
	wantShell(t, m, 0, "revision 2, with 1 key", plan+" --dry-run")
	wantShell(t, m, 0, "^$", "find /var/lib/steward* /root/.local -type f 2>/dev/null || :")

	wantShell(t, m, 0, "killed at", killed)
	wantShell(t, m, 4, "resume it: steward restore run;", plan)
	wantShell(t, m, 4, "in progress", "mkdir /root/store; steward restore plan --store /root/store")
	wantShell(t, m, 0, "rolled.back", "steward restore rollback --yes")
	oldID := regexp.MustCompile(`"ClusterID" : \d+`).FindString(wantShell(t, m, 0, `"bad"`, get))
	m.Must(t, "etcdctl", "put", "/registry/namespaces/blog", `{"apiVersion":"v1","kind":"Namespace",
		"metadata":{"name":"blog","deletionTimestamp":"2020-01-01T00:00:00Z"}}`)
	wantShell(t, m, 0, "(?s)blog is being deleted.*runs at revision 4",
		"exec 2>&1; systemctl stop etcd; steward restore survivor --in-place --yes")

	wantShell(t, m, 0, "killed at", killed)
	wantShell(t, m, 0, "the cluster is restored", "steward restore run")
	if strings.Contains(wantShell(t, m, 0, `(?s)"Revision" : 2\d{9}\n.*"good"`, get), oldID) {
		t.Error("the cluster has kept its ID")
	}

	m.Script(t, "systemctl stop etcd; rm -r "+machines.DebianDataDir)
	screen := f.journey(1).restoresFile(m)
	if advice := regexp.MustCompile(`(?i).*(kube|API server).*`).FindString(screen); advice != "" {
		t.Errorf("plain etcd gets advice about Kubernetes: %s", advice)
	}
	wantShell(t, m, 0, `(?s)"Revision" : 3\d{9}\n.*"good"`, get) // above the lost data of the last restore

	wantOneScreen(t, f.journey(1).types(m, "steward restore data-dir --data-dir /var/lib/etcd/copy --from-file "+cronSnapshot),
		"Restore into")

	const stored = " --store /root/store"
	wantShell(t, m, 0, "", "etcdctl put key bad; steward backup create --no-encryption"+stored)
	wantShell(t, m, 0, "the cluster is restored", plan+" --no-encryption"+stored)
	wantShell(t, m, 0, "done", "steward restore status"+stored)
	wantShell(t, m, 0, `"good"`, get)

	const shop = `etcdctl put /registry/namespaces/shop -w fields '{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"shop"`
	before := regexp.MustCompile(`"Revision" : (\d+)`).FindStringSubmatch(m.Script(t, shop+"}}'"))[1]
	m.Script(t, shop+`,"deletionTimestamp":"2026-01-01T00:00:00Z"}}'; steward backup create --no-encryption`+stored)
	wantShell(t, m, 0, `(?s)namespaces/shop is being deleted.*Before the deletion: .* --to-revision `+before,
		"steward restore plan --dry-run"+stored)
}

// TestRestoreFileEncrypted wants every kept snapshot encrypted, and no secret for a resume or a rollback.
func TestRestoreFileEncrypted(t *testing.T) {
	lab.System(t)
	t.Parallel()
	m := machines.Start(t, machines.Options{Count: 1}).Machines[0]
	m.InstallDebianEtcd(t)
	m.InstallSteward(t)
	m.Install(t, machines.TestsOf(t, "cmd/steward"), "/usr/local/bin/"+mortalName)
	m.Script(t, "cd /root; etcdctl put key good; etcdctl snapshot save s.db; steward identity new id.txt")
	const (
		file  = " --yes --from-file /root/s.db "
		named = "--recipient $(grep -o 'age1.*' /root/id.txt)"
		get   = "etcdctl get key --print-value-only"
	)
	interrupted := func(flags string) {
		wantShell(t, m, 0, "killed at", "etcdctl put key bad; "+deathVariable+"='"+announced+",prints rebuild-m1' "+
			mortalName+" restore plan"+file+flags+" || :")
	}
	interrupted(named)
	wantShell(t, m, 0, "restores/1\\s+can go after", "steward health || :")
	wantShell(t, m, 0, "rolled.back", "steward restore rollback --yes")
	wantShell(t, m, 0, "^bad", get)
	for _, flags := range []string{named, "--identity /root/id.txt"} {
		interrupted(flags)
		wantShell(t, m, 0, "the cluster is restored", "steward restore run --yes")
		wantShell(t, m, 0, "^good", get)
	}
	wantShell(t, m, 0, "steward health", "etcdctl put key bad; steward recover"+file+named)
	wantShell(t, m, 0, "^good", get)
	wantShell(t, m, 0, `^(\S+\.age\n){7}$`,
		"find "+defaultState+" -name '*.zst*' -o -name one-time-identity -o -name keys")
	wantShell(t, m, 0, "good", "steward keys get key --identity /root/id.txt --store "+defaultState+"/restores/4")
	wantShell(t, m, 0, `default\.bak-\S+\s+can go after`, "steward health || :")
}

// TestJourneyLostQuorum returns to three members without a store. One lost member still has its old data.
func TestJourneyLostQuorum(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 3, 3, machines.EtcdOptions{})
	m1, lost := f.c.Members[0], f.c.Members[1:]
	if _, err := f.c.Client(t, m1.Endpoint).Put(t.Context(), "key", "survived"); err != nil {
		t.Fatal(err)
	}
	f.killUnit(lost...)
	lost[1].Must(t, "rm", "-r", lost[1].DataDir+"/member")
	f.awaitNoLeader(m1)
	j := f.journey(4)
	screen := j.types(m1.Machine, j.reads(j.types(m1.Machine, "steward health -o wide"), "steward restore survivor"))
	for _, m := range lost {
		j.types(m.Machine, j.reads(screen, "steward member add "+m.MemberName))
	}
	f.want(f.c.Client(t), "etcd1", "etcd2", "etcd3")
	wantValue(t, f.c, "survived")
	// The newest backup is from before the others joined.
	findAdvice(t, f.run(0, m1.Machine, "restore", "plan", "--dry-run", "--store", defaultState+"/restores/1"),
		`Machines: etcd1 \(this one\), etcd., etcd. .* must share the directory`)
}
