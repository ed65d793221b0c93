package cli

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

const (
	siteIdentity = "--identity=/root/identity.txt"
	apiManifest  = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	// siteLease is removed from every cluster that a restore takes for the new one.
	siteLease = "/registry/masterleases/192.0.2.7"
)

// TestMachinesMap restores three kubeadm masters onto other addresses: as a clone while they run, and at
// another site once they are lost. The first one has a real API server, which uses all three members.
func TestMachinesMap(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleet(t, 6, 3, machines.EtcdOptions{Flavour: machines.StaticPod})
	first := f.c.Members[0]
	withAll := *first
	withAll.Endpoint = strings.Join(f.c.Endpoints(), ",")
	f.c.RunAPIServer(t, &withAll)
	var site []*machines.Member
	var entries []string
	for i, old := range f.c.Members {
		old.WriteFile(t, "/etc/kubernetes/pki/etcd/ca.key", f.c.CA.KeyPEM(t), 0o600, "")
		old.Script(t, "echo 'clusters: [{kit: {ca_keys: true}}]' >>/etc/steward/steward.yaml")
		old.WriteFile(t, pingFile, "http://127.0.0.1:1/switch\n", 0o600, "")
		f.run(0, old.Machine, "backup", "kit")
		m := machines.PrepareEtcd(t, f.c, f.n.Machines[3+i])
		m.WriteFile(t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")
		site, entries = append(site, m), append(entries, fmt.Sprintf("%s=n%d@%s", old.MemberName, i+1, m.IP))
	}
	site[0].Install(t, lab.KubeTool(t, "kube-apiserver"), "/usr/local/bin/kube-apiserver")
	f.trustEachOther()
	f.replaceDisks(f.n.Machines[3:]...)
	f.c.WaitAPIServer(t, first)
	for _, key := range []string{siteLease, "/original"} {
		if _, err := f.c.Client(t).Put(t.Context(), key, "x"); err != nil {
			t.Fatal(err)
		}
	}
	f.run(0, first.Machine, "backup", "create")

	f.cloneTo(site[0], entries[0])
	f.replaceDisks(site[0].Machine)
	for _, old := range f.c.Members {
		old.PowerCut(t)
	}
	f.moveTo(site, strings.Join(entries, ","))
}

// refuses expects a command to be refused for a reason.
func (f *fleet) refuses(m *machines.Member, reason string, args ...string) {
	f.t.Helper()
	if r := f.run(4, m.Machine, args...); !strings.Contains(r.Stderr, reason) {
		f.t.Errorf("the refusal lacks %q: %s", reason, r.Stderr)
	}
}

// cloneTo makes a clone of one member, which must change neither the original nor its backups.
func (f *fleet) cloneTo(m *machines.Member, entry string) {
	t := f.t
	f.refuses(m, "--map OLD=NEW@IP", "restore", "kit", "--host", "m1", siteIdentity, "--yes")
	f.correctMap(m, entry)
	for _, old := range f.c.Members {
		if r := m.Run(t.Context(), "grep", "-rwF", old.IP, "/etc/kubernetes"); r.Code != 1 {
			t.Errorf("the clone has the address of %s: %s", old.Name, r.Stdout)
		}
	}
	f.refuses(m, "the old cluster still answers", "restore", "plan", "--gone=m1,m2,m3", siteIdentity, "--yes")
	f.refuses(m, "not an address of the new cluster", "restore", "plan", "--clone", siteIdentity, "--yes",
		"--endpoints", f.c.Members[1].Endpoint)
	override := "    - --etcd-servers-overrides=/pods#https://" + f.c.Members[1].IP + ":1\n" // nothing listens
	manifest := m.ReadFile(t, apiManifest)
	m.WriteFile(t, apiManifest, strings.Replace(manifest, "    - --", override+"    - --", 1), 0o600, "")
	clone := []string{"restore", "run", "--single", "--clone", "--map", entry, siteIdentity, "--yes"}
	f.refuses(m, "not an address of the clone", clone...)
	m.WriteFile(t, apiManifest, manifest, 0o600, "")
	r := f.run(0, m.Machine, clone...)
	findAdvice(t, r, "NOT VERIFIED: masters are late, left out or moved")
	// The command is valid, but this machine has no kubeconfig.
	verify := strings.Fields(findAdvice(t, r, `kube verify .* --bump-revision 1000000000 --restored-at \S+`))
	findAdvice(t, f.run(2, m.Machine, verify...), "no kubeconfig found")
	f.servesBackup(m)
	m.Script(t, "! test -e "+pingFile+" -o -e "+defaultState+"/kit-urls.json")
	f.refuses(m, "holds backups of cluster", "backup", "create")
	f.refuses(m, "holds backups of cluster", "backup", "kit")
	for key, want := range map[string]int64{siteLease: 1, "/registry/masterleases/" + m.IP: 0} {
		if got, err := f.c.Client(t).Get(t.Context(), key); err != nil || got.Count != want {
			t.Errorf("%s in the original: %v, %v", key, got, err)
		}
	}
}

// correctMap gives an empty machine its kit after two wrong maps.
func (f *fleet) correctMap(m *machines.Member, entry string) {
	t := f.t
	plan := func(entries string, more ...string) []string {
		return append([]string{"restore", "plan", "--clone", "--map", entries, siteIdentity, "--yes"},
			more...)
	}
	f.refuses(m, "an address of the original", plan(entry+",m2=n2@"+f.c.Members[1].IP)...)
	m.Must(t, "test", "!", "-e", apiManifest)
	wrong := f.n.Machines[5].IP
	f.typeKitHint(m.Machine, f.run(2, m.Machine, plan(entry+",m2=n2@"+wrong, "--dry-run")...))
	f.refuses(m, "restored with another map", plan(entry, "--dry-run")...)
	kubelet := m.Property(t, "kubelet", "InvocationID")
	r := f.run(4, m.Machine, plan(entry, noPoint)...)
	if text := m.ReadFile(t, apiManifest); strings.Contains(text, wrong) {
		t.Fatalf("the API server still has the wrong map: %s", text)
	}
	if m.Property(t, "kubelet", "InvocationID") == kubelet {
		t.Error("the kubelet still runs with the files of the wrong map")
	}
	id := regexp.MustCompile(`node kit (\S+) of m1`).FindStringSubmatch(r.Stdout + r.Stderr)[1]
	f.run(0, m.Machine, "restore", "kit", "--host", "m1", "--id", id, siteIdentity, "--yes") // keeps the map
}

// moveTo restores the lost cluster at another site. The first machine's kit is interrupted, the second one's
// is restored by hand, and the third machine, after a wrong map, gets kit and map from the plan.
func (f *fleet) moveTo(site []*machines.Member, entries string) {
	t := f.t
	f.refuses(site[0], "--gone", "restore", "plan", "--map", entries, siteIdentity, "--yes")
	site[0].Script(t,
		"rm /etc/kubernetes/manifests/kube-apiserver.yaml; touch "+defaultState+"/"+unfinishedKit)
	f.refuses(site[0], "node kit was interrupted", "restore", "plan", siteIdentity, "--yes")
	f.run(0, site[1].Machine, "restore", "kit", "--map", entries, siteIdentity, "--yes")
	f.run(0, site[2].Machine, "restore", "kit", "--map", "m3=wrong@"+site[2].IP, siteIdentity, "--yes")
	command := "steward restore plan --map " + entries + " " + siteIdentity
	all := []*attendant{f.types(site[0].Machine, command, true)}
	all[0].answers("Restore it to this machine", "y")
	all[0].answers("Are they lost", "y")
	all[0].answers("Restore the cluster", "y")
	code := all[0].awaits("asks for this code: ([0-9A-Z-]{29})")[1]
	for _, m := range site[1:] {
		all = append(all, f.types(m.Machine, "STEWARD_PLAN_CODE="+code+" steward restore run --yes", true))
	}
	for _, a := range slices.Backward(all) { // the first one would wait for one that has failed
		a.ends()
	}
	all[0].awaits("NOT VERIFIED: masters are late, left out or moved")
	f.c.WaitHealthy(t, site...)
	f.servesBackup(site[0])
	f.want(f.c.Client(t, site[2].Endpoint), "n1", "n2", "n3")
	f.run(0, site[1].Machine, "backup", "kit") // the repository accepts the successor
}

// servesBackup waits until a machine's API server has registered its new address in the restored data.
func (f *fleet) servesBackup(m *machines.Member) {
	f.t.Helper()
	f.c.WaitAPIServer(f.t, m)
	cli := f.c.Client(f.t, m.Endpoint)
	lab.Eventually(f.t, time.Minute, "only the new API server has a lease", func() error {
		got, err := cli.Get(f.t.Context(), "/registry/masterleases/", clientv3.WithPrefix())
		if err == nil && (got.Count != 1 || !strings.HasSuffix(string(got.Kvs[0].Key), "/"+m.IP)) {
			err = fmt.Errorf("there are %v", got.Kvs)
		}
		return err
	})
	if got, err := cli.Get(f.t.Context(), "/original"); err != nil || got.Count != 1 {
		f.t.Errorf("the key of the backup: %v, %v", got, err)
	}
}

// moveWithRequests moves a single member, whose kit has no key of an authority and an expired certificate, to
// another machine. It types the commands that sign the requests.
func (f *fleet) moveWithRequests(old *machines.Member, to *machines.Machine) {
	t := f.t
	expired := f.c.CA.Issue(t, "expired", time.Now().Add(-time.Hour))
	for from, file := range map[string]string{
		expired.Cert: old.Files.Client.Cert, expired.Key: old.Files.Client.Key,
	} {
		text, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		old.WriteFile(t, file, string(text), 0o600, "etcd")
	}
	f.run(0, old.Machine, "backup", "kit")
	f.trustEachOther()
	old.PowerCut(t)
	m := machines.PrepareEtcd(t, f.c, to)
	m.Script(t, "rm -r /etc/ssl/etcd")
	m.WriteFile(t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")
	m.WriteFile(t, "/root/CA_KEY", f.c.CA.KeyPEM(t), 0o600, "")
	args := []string{"restore", "kit", "--map", old.MemberName + "=n1@" + m.IP, siteIdentity, "--yes"}
	f.refuses(m, "add --ca-key FILE", append([]string{"restore", "plan"}, args[2:]...)...)
	m.Install(t, f.c.CA.File, "/root/CA")
	f.run(0, to, "tls", "init", "/root/sealed", "--ca", "/root/CA", "--ca-key", "/root/CA_KEY")
	r := f.run(0, to, append(args, "--dry-run", "--ca-key", "/root/sealed/ca.key.age")...)
	if strings.Count(r.Stdout, "new certificate: ") != 2 || strings.Contains(r.Stdout, "problem") {
		t.Errorf("--ca-key does not issue both certificates: %s", r.Stdout)
	}
	printed := regexp.MustCompile(`(steward tls issue|steward restore kit --signed) .*`).
		FindAllString(f.run(0, to, args...).Stdout, -1)
	f.types(to, "cd /root && "+strings.Join(printed, " && ")+" --yes", true).ends()
	f.run(0, to, "restore", "plan", "--gone", old.MemberName, siteIdentity, "--yes")
	f.c.WaitHealthy(t, m)
	f.want(f.c.Client(t, m.Endpoint), "n1")
}
