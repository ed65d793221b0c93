package host

import (
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// k0sWith returns a machine with the unit of `k0s install controller`, and the files of a txtar archive.
func k0sWith(t *testing.T, flags, files string) *Machine {
	t.Helper()
	text := "-- etc/hostname --\nm2\n-- " + k0sUnitFile[1:] + " --\n[Service]\n" +
		"ExecStart=/usr/local/bin/k0s controller " + flags + "\n" + files
	return Detect(fixture.Certified(t, txtar.Parse([]byte(text))))
}

// TestK0sMember reads the member from the files that are left, also without a data directory.
func TestK0sMember(t *testing.T) {
	const (
		certified = "-- big/pki/etcd/ca.crt --\nca etcd-ca\n-- big/pki/etcd/peer.crt --\ncert peer etcd-ca "
		config    = "-- etc/k0s/k0s.yaml --\nspec: {storage: "
	)
	for _, c := range []struct{ flags, files, want string }{
		{"", "", "m2= in /var/lib/k0s/etcd"},
		{"--data-dir=/big/", certified + "10.0.0.2\n", "m2=https://10.0.0.2:2380 in /big/etcd"},
		{"--data-dir /big", certified + "fd00::2\n", "m2=https://[fd00::2]:2380 in /big/etcd"},
		{"--data-dir=/big", certified + "m2.example\n", "m2=https://m2.example:2380 in /big/etcd"},
		{
			"--data-dir=/big -c /own.yaml", certified + "10.0.0.2\n-- own.yaml --\n" +
				"spec: {storage: {etcd: {peerAddress: 10.1.0.2, extraArgs: {name: two, snapshot-count: 5}}}}\n",
			"two=https://10.1.0.2:2380 in /big/etcd",
		},
		{"--single=true", "", ""},
		{"", config + "{type: kine}}\n", ""},
		{"", config + "{etcd: {externalCluster: {endpoints: [https://far:2379]}}}}\n", ""},
	} {
		got := ""
		if k0s := k0sWith(t, c.flags, c.files).Controller(); k0s != nil {
			got = k0s.Name + "=" + k0s.PeerURL() + " in " + k0s.DataDir()
		}
		if got != c.want {
			t.Errorf("%q with %q: got %q, want %q", c.flags, c.files, got, c.want)
		}
	}
}

func wantInOrder(t *testing.T, text string, parts ...string) {
	t.Helper()
	rest := text
	for _, part := range parts {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			t.Errorf("%q is missing, or too early, in: %s", part, text)
			return
		}
	}
}

// TestK0sRestoreSteps: each way to a restore stops k0s, keeps the point, and warns before the start.
func TestK0sRestoreSteps(t *testing.T) {
	m := k0sWith(t, "", "")
	for want, got := range map[string]string{
		"--to-revision newest":         fail.AdviceOf(m.Refuse(Restore)).String(),
		"--id 01ARZ --identity id.txt": fail.AdviceOf(m.RefuseRestore([]string{"01ARZ", "--identity", "id.txt"})).String(),
		"--to-time '10 minutes ago'":   fail.AdviceOf(m.RefuseRestore([]string{"--to-time", "10 minutes ago"})).String(),
		"--from-file 'a b' --single":   fail.AdviceOf(m.RefuseFile("a b")).String(),
		"--to-revision 7":              m.Owner.Adapt(hint.F("{steward restore plan --to-revision 7}")).String(),
	} {
		wantInOrder(t, got, "k0s stop", "mv -T --backup=numbered /var/lib/k0s/etcd /var/lib/k0s/etcd.old",
			"steward restore data-dir "+want, "/var/lib/k0s/manifests", "k0s start")
		if strings.Contains(got, "k0s restore") {
			t.Errorf("an archive is restored: %s", got)
		}
	}
}

// TestK0sJoinSteps: without a token in its command line, k0s would begin a cluster of its own.
func TestK0sJoinSteps(t *testing.T) {
	steps := func(flags, files string) string {
		return hint.Join("\n", k0sWith(t, flags, files).Controller().JoinSteps("m2")...).String()
	}
	wantInOrder(t, steps("", ""), "k0s stop", "k0s etcd leave", "/etc/k0s/join-token", "k0s token create",
		"/var/lib/k0s/etcd.old", "/var/lib/k0s/pki.old", "--token-file=/etc/k0s/join-token|' "+k0sUnitFile+" && ",
		"k0s start")
	const dropIn = k0sUnitFile + ".d/own.conf"
	wantInOrder(t, steps("", "-- "+dropIn[1:]+" --\n[Service]\nExecStart=\nExecStart=/opt/k0s controller\n"), dropIn)
	if got := steps("--token-file=/root/t", ""); !strings.Contains(got, "as /root/t on") || strings.Contains(got, "sed") {
		t.Errorf("with a token file: %s", got)
	}
}

func TestK0sAdapts(t *testing.T) {
	owner := k0sWith(t, "", "").Owner
	for advised, want := range map[string]string{
		"kubectl -n shop describe pvc data": "k0s kubectl -n shop describe pvc data",
		"steward restore survivor":          "steward restore survivor",
		"steward restore plan":              "steward recover",
		"steward member replace m3":         "steward recover --wiped m3",
	} {
		advice := hint.F("{%s}", strings.Fields(advised))
		once := owner.Adapt(advice)
		if got := owner.Adapt(once).Commands()[0].String(); got != want || !NeedsAdapting(advice) {
			t.Errorf("%s became %s, want %s", advised, got, want)
		}
	}
}

// A node of k0s without etcd is no empty machine, onto which a backup could be restored.
func TestK0sWithoutEtcd(t *testing.T) {
	const controller, unit = "etc/systemd/system/k0scontroller.service", "[Service]\nExecStart=/usr/local/bin/k0s "
	const config, storage = "etc/k0s/k0s.yaml", "spec: {storage: "
	for want, files := range map[string]map[string]string{
		"SQLite":   {controller: unit + "controller --single=true"},
		"kine":     {controller: unit + "controller", config: storage + "{type: kine}}"},
		"external": {controller: unit + "controller", config: storage + "{etcd: {externalCluster: {endpoints: [a]}}}}"},
		"worker":   {"etc/systemd/system/k0sworker.service": unit + "worker"},
		"":         {controller: unit + "controller", "etc/systemd/system/k0sworker.service": unit + "worker"},
	} {
		root := t.TempDir()
		for file, text := range files {
			fixture.Put(t, root, file, text+"\n")
		}
		err := Detect(root).NoEtcd()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
