package cli

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

const (
	encryptionFile = "/etc/kubernetes/encryption.yaml"
	// noPoint ends `restore plan` after it has restored the kit.
	noPoint = "--to-revision=999999999"
	// secretData is a Secret as k8s.io/apiserver 0.36.3 encrypts it with secretKey, without the prefix.
	secretData = "QvcQH2MF9F6YD7ImDyzBj+tvC+T0nujP8280WMRhuByDhJo284y8YkLIknhrSMd4"
	secretKey  = "c2VjcmV0IGlzIHNlY3VyZSwgaXMgaXQ/IHllcyBpdCE="
)

// emptyMasters are three masters with two etcds each, of which only the programs are left: not even
// steward.yaml. Each has two kits, with the encryption keys "old" and "new".
type emptyMasters struct {
	mishaps
	events *machines.Cluster
	store  []string          // flags
	trust  []string          // one flag for each master
	oldKit map[string]string // IDs by host
}

// TestMachinesEmpty restores empty masters off the runbook: without a configuration, from older kits, after
// interruptions, and with one master late.
func TestMachinesEmpty(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	all := newFleet(t, 3, 3, machines.EtcdOptions{})
	f := &emptyMasters{
		mishaps: mishaps{all, all.n.Machines[0], all.n.Machines[1], all.n.Machines[2]},
		events:  all.c.Events(t), oldKit: map[string]string{},
		store: []string{
			"--store", all.s3.URL(), "--s3-endpoint", all.s3.Endpoint,
			"--s3-ca-file", "/etc/steward/s3-ca.pem",
		},
	}
	f.loseAll()
	f.firstKit()
	f.dryRuns()
	f.restoreWithoutThird()
	f.joinLate()
	wantValue(t, f.c, "good")
	wantValue(t, f.events, "")
	for _, m := range f.c.Members {
		f.c.WaitAPIServer(t, m)
		if text := m.ReadFile(t, encryptionFile); !strings.Contains(text, "name: old") {
			t.Errorf("%s has other keys than the first master: %s", m.Name, text)
		}
	}
	f.says(f.run(0, f.m1, f.command("backup list")...), `backups of one cluster, "prod"`)

	// The name of a cluster does not say which etcd it is.
	f.run(0, f.m1, f.command("backup create --cluster second --etcd etcd-events --no-encryption")...)
	f.says(f.run(4, f.m1, f.command("restore plan --cluster second --single --gone "+
		"etcd2,etcd3,etcd1-events,etcd2-events,etcd3-events --dry-run")...), "add --etcd etcd-events")
}

func (f *emptyMasters) command(line string, more ...string) []string {
	return slices.Concat(strings.Fields(line), f.store, more)
}

// trusting is command with the identity and the keys of all masters.
func (f *emptyMasters) trusting(line string) []string {
	return f.command(line+" --yes "+siteIdentity, f.trust...)
}

func (f *emptyMasters) useKey(m *machines.Machine, name string) {
	m.WriteFile(f.t, encryptionFile, fmt.Sprintf(`apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration # of %s
resources: [{resources: [secrets], providers: [{aescbc: {keys: [{name: %s, secret: %s}]}}]}]
`, m.Name, name, secretKey), 0o600, "")
}

func (f *emptyMasters) loseAll() {
	t := f.t
	f.putKey("good")
	data, err := base64.StdEncoding.DecodeString(secretData)
	if err == nil { // of a resource that no API server lists, since it is not a whole object
		_, err = f.c.Client(t).Put(t.Context(), "/registry/vaults/n/a", "k8s:enc:aescbc:v1:old:"+string(data))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range f.c.Members {
		f.c.RunAPIServerUnit(t, m, f.events)
		m.Script(t, "systemctl kill -s KILL kube-apiserver; systemctl stop kube-apiserver; "+
			"sed -i 's,--advertise,--encryption-provider-config="+encryptionFile+" &,' "+
			"/etc/systemd/system/kube-apiserver.service; systemctl daemon-reload")
		f.useKey(m.Machine, "old")
		f.oldKit[m.Name] = strings.Fields(f.run(0, m.Machine, "backup", "kit", "--cluster=prod").Stdout)[0]
		var shown struct {
			Key string `json:"public_key"`
		}
		text := m.Must(t, stewardArgs("config", "show", "-o", "json")...)
		if err := json.Unmarshal([]byte(text), &shown); err != nil {
			t.Fatal(err)
		}
		f.trust = append(f.trust, "--trust="+shown.Key)
	}
	f.run(0, f.m2, "backup", "create", "--cluster=prod", "--etcd=etcd")
	for _, m := range f.n.Machines {
		f.useKey(m, "new")
		f.run(0, m, "backup", "kit", "--cluster=prod")
	}
	for _, m := range f.n.Machines {
		m.Script(t, emptyKubespray+
			"; rm -rf /etc/kubernetes /etc/steward/steward.yaml /var/lib/steward* /root/.local")
		m.WriteFile(t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")
	}
}

// typeKitHint types the `restore kit` in a command's hint.
func (f *fleet) typeKitHint(m *machines.Machine, r machines.Result) {
	f.t.Helper()
	f.types(m, regexp.MustCompile(`steward restore kit .*`).FindString(r.Stderr)+" --yes", true).ends()
}

// firstKit gives the first master its newest kit, and then the older one, which is interrupted.
func (f *emptyMasters) firstKit() {
	r := f.run(4, f.m1, f.command("restore plan --yes", siteIdentity)...)
	if f.says(r, `--trust "m1 `); strings.Contains(r.Stderr, "--allow-unsigned") {
		f.t.Error("the hint advises a flag with which no kit is restored")
	}
	f.says(f.run(2, f.m1, f.trusting("restore plan --clone")...), "pass --map")
	f.typeKitHint(f.m2, f.run(2, f.m2, f.trusting("restore plan --allow-unsigned test")...))
	f.says(f.run(4, f.m1, f.trusting("restore plan --cluster prod "+noPoint)...), "restored the node kit")
	f.run(0, f.m1, f.trusting("restore plan --dry-run --skip-check secrets")...)
	r = f.run(4, f.m1, f.trusting("restore plan")...)
	f.says(r, "with the key old of aescbc, which this API server does not have")
	f.types(f.m1, findAdvice(f.t, r, `steward backup kit --list[^)]*`), true).awaits(f.oldKit["m1"])
	older := strings.Replace(findAdvice(f.t, r, `steward restore kit [^;]*`), "--id ID", "--id "+f.oldKit["m1"],
		1)

	f.m1.Script(f.t, "mount --bind -o ro /etc/kubernetes /etc/kubernetes")
	f.types(f.m1, older+" --yes; test $? = 1", true).ends()
	f.m1.Script(f.t, "umount /etc/kubernetes")
	r = f.run(4, f.m1, f.trusting("restore plan --allow-unsigned test --dry-run")...)
	f.says(r, "node kit was interrupted")
	f.typeKitHint(f.m1, r)
}

func (f *emptyMasters) dryRuns() {
	const dryRun = "restore plan --dry-run -o wide --skip-check trial "
	for _, flag := range []string{"--cluster prod", "--etcd etcd"} {
		f.says(f.run(0, f.m1, f.trusting(dryRun+flag)...), "etcd-events starts EMPTY")
	}
	// The key of the backup is confirmed, and the other hosts are not pinned.
	a := f.types(f.m1, "steward "+strings.Join(f.command(dryRun, siteIdentity), " "), true)
	a.answers("Trust its key", "y")
	a.ends()
	a.awaits(`etcd2 +m2 +` + f.oldKit["m2"] + ` +20\d\d-`)
	a.awaits(`hint for etcd3: .*--trust`)

	f.useKey(f.m1, "other")
	f.says(f.run(0, f.m1, f.trusting(dryRun)...), "no node kit of m2 has the encryption configuration of m1")
	f.useKey(f.m1, "old")
}

// restoreWithoutThird resumes the first master's part. The second one has its newest kit by then.
func (f *emptyMasters) restoreWithoutThird() {
	first := f.m1.Exec(f.t, stewardArgs(f.trusting("restore plan")...)...)
	code := f.printed(first, restoreCode.String())[1]
	for _, m := range f.n.Machines[1:] {
		m.WriteFile(f.t, "/root/code", code, 0o600, "")
	}
	second := f.join(f.m2, f.command("--code-file /root/code --cluster prod")...)
	f.printed(first, `etcd3 \(not started yet`)
	first.Kill()
	<-first.Done()
	first = f.join(f.m1, f.command("--without etcd3")...)
	f.end(second)
	f.end(first)
}

func (f *emptyMasters) joinLate() {
	const join = "restore run --yes --code-file /root/code"
	f.m3.Must(f.t, "hostname", "m4")
	f.says(f.run(4, f.m3, f.command(join, siteIdentity)...), "node kit of m3, but this machine is m4")
	f.m3.Must(f.t, "hostname", "m3")
	f.says(f.run(2, f.m3, f.command(join+" --etcd etcd")...), "--identity FILE")

	// The kit is interrupted between etcd's settings and its certificates.
	f.m3.Script(f.t, "mount --bind -o ro /etc/ssl /etc/ssl")
	findAdvice(f.t, f.run(1, f.m3, f.command(join, siteIdentity)...),
		"read-only file system.* hint: .*steward restore run --store")
	f.m3.Script(f.t, "umount /etc/ssl")
	f.run(0, f.m3, f.command(join, siteIdentity)...)
}
