package restore

import (
	"errors"
	"strings"
	"testing"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
)

// TestDefaultsOfTheMachine: on a master, a restore needs no flags; what is passed counts, and a list of
// members without this one is not used.
func TestDefaultsOfTheMachine(t *testing.T) {
	backedUp := &object.Manifest{Source: object.Source{Members: []object.ClusterMember{
		{Name: "m1", PeerURLs: []string{"https://10.0.0.1:2380"}},
		{Name: "m2", PeerURLs: []string{"https://10.0.0.2:2380"}},
	}}}
	here := func(name, url string) *Etcd {
		return &Etcd{
			Label: "etcd", DataDir: "/var/lib/etcd", WALDir: "/wal/etcd", Name: name, PeerURLs: []string{url},
			InitialCluster: "m3=https://10.0.0.3:2380",
		}
	}
	const both = "m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380"
	for name, c := range map[string]struct {
		options  Options
		manifest *object.Manifest
		want     string // member, directories and cluster; "" for a refusal
	}{
		"no flags":      {Options{Etcd: here("m1", "https://10.0.0.1:2380")}, backedUp, "m1 /var/lib/etcd /wal/etcd " + both},
		"single":        {Options{Etcd: here("m1", "https://10.0.0.1:2380"), Single: true}, backedUp, "m1 /var/lib/etcd /wal/etcd m1=https://10.0.0.1:2380"},
		"another dir":   {Options{Etcd: here("m1", "https://10.0.0.1:2380"), DataDir: "/srv"}, backedUp, "m1 /srv  " + both},
		"a file":        {Options{Etcd: here("m3", "https://10.0.0.3:2380")}, nil, "m3 /var/lib/etcd /wal/etcd m3=https://10.0.0.3:2380"},
		"not backed up": {Options{Etcd: here("m3", "https://10.0.0.3:2380")}, backedUp, "m3 /var/lib/etcd /wal/etcd m3=https://10.0.0.3:2380"},
		"a stranger":    {Options{Etcd: here("m9", "https://10.0.0.9:2380")}, backedUp, ""},
		"another name":  {Options{Etcd: here("m2", "https://10.0.0.1:2380")}, backedUp, ""},
	} {
		t.Run(name, func(t *testing.T) {
			o, _ := c.options.withDefaults()
			o, _, err := o.withMembers(c.manifest)
			got := strings.Join([]string{o.Name, o.DataDir, o.WALDir, o.InitialCluster}, " ")
			if c.want == "" {
				hint := fail.AdviceOf(err).String()
				if fail.ExitCode(err) != fail.Usage || !strings.Contains(hint, "--initial-cluster "+o.Name) {
					t.Errorf("got %q, %v, hint %q", got, err, hint)
				}
			} else if err != nil || got != c.want {
				t.Errorf("got %q, %v; want %q", got, err, c.want)
			}
		})
	}
}

// TestMemberOfTheBackup: a member is never guessed, and all missing flags are named at once.
func TestMemberOfTheBackup(t *testing.T) {
	const u1, u2, peers = "http://127.0.0.1:1", "http://127.0.0.1:2", "--initial-advertise-peer-urls "
	two := []object.ClusterMember{{Name: "a", PeerURLs: []string{u1}}, {Name: "b", PeerURLs: []string{u2}}}
	for name, c := range map[string]struct {
		options Options
		members []object.ClusterMember
		want    string // the member, or the missing flags
	}{
		"one member":   {Options{DataDir: "d"}, two[:1], "a=" + u1},
		"no directory": {Options{}, two[:1], "--data-dir"},
		"two members":  {Options{}, two, "--data-dir --name a " + peers + u1},
		"single":       {Options{DataDir: "d", Single: true}, two, "--name a " + peers + u1},
		"by name":      {Options{DataDir: "d", Name: "b"}, two, "b=" + u2},
		"by URL":       {Options{DataDir: "d", InitialAdvertisePeerURLs: []string{u2}}, two, "b=" + u2},
		"a new name":   {Options{DataDir: "d", Name: "c"}, two, peers + "http://localhost:2380 --single"},
		"a new list":   {Options{DataDir: "d", InitialCluster: "c=" + u2}, two[:1], "--name c " + peers + u2},
	} {
		o := c.options.withMemberOf(c.members)
		got := initialMember(o.Name, o.InitialAdvertisePeerURLs)
		err := o.checkComplete(&object.Manifest{Source: object.Source{Members: c.members}})
		if missing, ok := errors.AsType[fail.Missing](err); ok {
			var flags []string
			for _, need := range missing {
				flags = append(flags, strings.TrimSpace(need.Flag+" "+need.Example))
			}
			got = strings.Join(flags, " ")
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
