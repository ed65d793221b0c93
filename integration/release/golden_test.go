package release

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// unpackGolden returns a shell in a copy of a golden repository, which trusts only its operator.
//
//	store, plain   the daemon's repository, and one without encryption
//	identity.txt   decrypts the first; it protects nothing else
//	steward.yaml   names the operator, whose list in the store names the host
//	host           the host's pin
//	values         revisions with the value of /golden, oldest first
//	etcd.yaml      a file of the node kit
//	plan, code     the ID and the code of an open plan
//	version        of the programs that wrote all this
//
// All but format-1 also have:
//
//	rekeyed        the first repository after a rekey, with an open plan of a restore
//	rekeyed.txt    decrypts it
//	restore-plan   the code and the one-time identity of that plan
//	join-code      has signed the roster
//
// Since 1b294e00, they also have:
//
//	noted          the first repository with an imported directory, a safety backup and an accepted loss
//
// Since e2003568, noted has a kept backup, and they also have:
//
//	forked         a repository of another cluster, whose revision 4 is in a timeline and in its fork
//
// Since 6fd4f2e9, they also have:
//
//	indexed        a repository with an index; only its first segments change /golden, and the rest /other
//	abandoned      a repository whose newest backup is of a restored cluster, whose restore was rolled back
func unpackGolden(t *testing.T, archive string) *shell {
	t.Helper()
	needPrograms(t, "jq")
	s := newShell(t)
	s.run(`tar -xzf "$1"; chmod 0600 steward.yaml code`, lab.Path("integration/release/"+archive))
	s.run(`echo "listen: $1" >>steward.yaml`, lab.NoListener)
	s.env = append(s.env, "STEWARD_CONFIG="+s.dir+"/steward.yaml", "STEWARD_STORE="+s.dir+"/store",
		"STEWARD_IDENTITY="+s.dir+"/identity.txt")
	return s
}

// TestGolden verifies and restores what earlier versions wrote.
func TestGolden(t *testing.T) {
	t.Parallel()
	for _, archive := range goldenArchives(t) {
		t.Run(filepath.Base(archive), func(t *testing.T) { readGolden(t, unpackGolden(t, archive)) })
	}
}

func goldenArchives(t *testing.T) []string {
	t.Helper()
	archives, err := filepath.Glob("testdata/golden/*.tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatalf("no golden repositories: %v", err)
	}
	return archives
}

// readGolden verifies and restores a golden repository with the steward in the shell's PATH.
func readGolden(t *testing.T, s *shell) {
	list := s.run("steward backup list 2>&1")
	backups, _, _ := strings.Cut(list, "ANY MOMENT")
	if strings.Contains(list, "warning") || strings.Count(backups, "deep, ") != 3 {
		t.Errorf("want three backups with their verifications:\n%s", list)
	}
	contains(t, "the list", list, "Recorded through revision")
	contains(t, "the verification", s.run("steward backup verify --all"), "changes ", "node kit of m1")
	values := strings.Fields(s.run("cat values"))
	for i := 0; i < len(values); i += 2 {
		if got := s.run(`steward keys get /golden --print-value-only --to-revision "$1"`,
			values[i]); got != values[i+1] {
			t.Errorf("revision %s has %q, want %q", values[i], got, values[i+1])
		}
	}
	if got := s.run(`STEWARD_IDENTITY= steward keys get /golden --print-value-only --store "$PWD/plain" \
		--trust "$(cat host)"`); got != "second" {
		t.Errorf("the unencrypted backup has %q", got)
	}
	s.run(`steward restore kit --host m1 --to kit --yes
		cmp etcd.yaml kit/etc/kubernetes/manifests/etcd.yaml`)
	contains(t, "the plan", s.run(`umask 077; mkdir -p "$STEWARD_STATE/plans/$(cat plan)"
		cp code "$STEWARD_STATE/plans/$(cat plan)"
		steward plan status`),
		"authenticated with the plan's code", "operator  m1")

	s.run(`steward restore data-dir --data-dir "$PWD/restored" --single --name m1 --yes \
		--initial-advertise-peer-urls http://127.0.0.1:2380 --owner "$(id -u):$(id -g)"`)
	etcd := lab.StartEtcdOn(t, "3.6", s.dir+"/restored")
	got, err := etcd.Client(t).Get(t.Context(), "/golden")
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != values[len(values)-1] {
		t.Errorf("the restored etcd has %v, %v", got, err)
	}
}

// TestGoldenForks reads a fork, which has no format of its own. Its segments name their parent timeline.
func TestGoldenForks(t *testing.T) {
	t.Parallel()
	found := 0
	for _, archive := range goldenArchives(t) {
		g := openGolden(t, archive)
		if g.formats["keep/1"] == "" { // both came with one release
			continue
		}
		found++
		got := g.run(`export STEWARD_STORE=$PWD/forked
			get() { steward keys get /golden --print-value-only --trust "$(cat host)" "$@"; echo; }
			steward backup verify --all --deep --trust "$(cat host)" >&2
			fork=$(basename forked/main/f04c0000*)
			get; get --timeline "$fork"; get --timeline "$fork" --to-revision 3`)
		if want := "continued\naside\nshared\n"; got != want {
			t.Errorf("%s: the timeline, its fork and their common past have %q, want %q", archive, got, want)
		}
	}
	if found == 0 {
		t.Error("no golden repository has a fork")
	}
}

// TestGoldenByHand: the manual's restore without steward chooses steward's own newest snapshot.
func TestGoldenByHand(t *testing.T) {
	t.Parallel()
	var recipe string
	for _, step := range []string{"list,directory", "choose", "fetch,directory", "check"} {
		recipe += block(t, "docs/restore/by-hand.md", "sh run="+step) + "\n"
	}
	for _, archive := range goldenArchives(t) {
		s := unpackGolden(t, archive)
		for store := range strings.FieldsSeq(s.run(`dirname */main`)) {
			want := s.run(`steward backup list -o json --store "$PWD/$1" --trust "$(cat host)" |
				jq -j '[.backups[] | select(.timeline | test("^(a2c417ed|f04c0000)") | not)][0].id'`, store)
			contains(t, archive+" "+store, s.run(`STORE=$PWD/$1/main; `+recipe, store), want+".json\nobject: OK")
		}
	}
}

// TestRecordGolden adds the golden repository that STEWARD_GOLDEN names. It never replaces one.
func TestRecordGolden(t *testing.T) {
	lab.System(t)
	name := os.Getenv("STEWARD_GOLDEN")
	if name == "" {
		t.Skip("records only if STEWARD_GOLDEN is set")
	}
	n := machines.Start(t, machines.Options{})
	m := n.Machines[0]
	// Certificates in the node kit would expire one day, and fail its verification.
	machines.Etcd(t, n, machines.EtcdOptions{Flavour: machines.StaticPod, PlainHTTP: true})
	installDeb(t, m, pack(t, name, "deb"))
	m.Install(t, lab.Tool(t, "etcdctl"), "/usr/bin/etcdctl")
	m.Install(t, lab.Tool(t, "etcd-3.6"), "/opt/etcd")
	record := []string{
		"timeout", "10m", "bash", "-exc", "exec 2>&1\n" + read(t, "testdata/record-golden"), "record-golden",
	}
	for _, file := range []string{"identity.txt", "rekeyed.txt"} {
		id, err := age.GenerateX25519Identity()
		if err != nil {
			t.Fatal(err)
		}
		m.WriteFile(t, "/srv/golden/"+file, id.String()+"\n", 0o600, "")
		record = append(record, id.Recipient().String())
	}
	r := m.Run(t.Context(), record...)
	if t.Log(r.Stdout); r.Code != 0 {
		t.Fatalf("record-golden exited with %d", r.Code)
	}
	newShell(t).run(`set -o noclobber; cat "$1" >"$2"`, m.Root+"/srv/golden.tar.gz",
		lab.Path("integration/release/testdata/golden/"+name+".tar.gz"))
}
