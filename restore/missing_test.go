package restore

import (
	"errors"
	"strings"
	"testing"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
)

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
