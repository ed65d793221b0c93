package lives

import (
	"go/build"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Every generated life can be replayed from its text, and every event that is not for written lives occurs.
func TestGeneratedLivesReplay(t *testing.T) {
	seen := []string{"programs", "halt-etcd", "mark", "expect", "said", "snapshots", "spooled", "repair"}
	seen = append(seen, "defaults", "accept-loss", "upkeep")
	for seed := range uint64(500) {
		r := Range{Days: true, Races: true, Versions: true}
		l, err := Parse(Generate(seed, r).String() + ";" + GenerateNetwork(seed, r).String())
		if err != nil || !slices.Equal(l, append(Generate(seed, r), GenerateNetwork(seed, r)...)) {
			t.Fatalf("seed %d is replayed as %v: %v", seed, l, err)
		}
		for _, e := range l {
			seen = append(seen, e.Verb)
		}
	}
	for name := range verbs {
		if !slices.Contains(seen, name) {
			t.Errorf("no life has the event %s", name)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	for _, text := range []string{"putt", "put many", "put -1", "expect luck", "lose", "restore there", "said"} {
		if l, err := Parse(text); err == nil {
			t.Errorf("%q is read as %v", text, l)
		}
	}
}

func TestShrink(t *testing.T) {
	l, _ := Parse("put; start; image; put 2; backup; stop; user; rollback; put; start; check")
	got := Shrink(l, func(l Life) bool { return l.Has("image") && l.Has("rollback") && l.Has("check") })
	if got.String() != "image; rollback; check" {
		t.Errorf("shrunk to %v", got)
	}
}

func TestOracle(t *testing.T) {
	right := func() Outcome {
		kv := &mvccpb.KeyValue{Key: []byte("/a"), CreateRevision: 2, ModRevision: 2, Version: 1, Lease: 7}
		data := State{Revision: 2, Keys: []*mvccpb.KeyValue{kv}, Users: []string{"u"}, Leases: []int64{7}}
		return Outcome{Point: Point{Revision: 2}, Snapshot: 2, Data: data}
	}
	o := oracle{states: map[int64][]State{1: {{Revision: 1}}, 2: {right().Data}}}
	if wrong := o.judge(Restore, right()); wrong != "" {
		t.Fatal(wrong)
	}
	for name, spoil := range map[string]func(*Outcome){
		"revision":        func(o *Outcome) { o.Revision-- },
		"key":             func(o *Outcome) { o.Data.Keys = nil },
		"value":           func(o *Outcome) { o.Data.Keys[0].Value = []byte("x") },
		"version":         func(o *Outcome) { o.Data.Keys[0].Version++ },
		"create revision": func(o *Outcome) { o.Data.Keys[0].CreateRevision-- },
		"lease":           func(o *Outcome) { o.Data.Leases = nil },
		"user":            func(o *Outcome) { o.Data.Users = nil },
	} {
		got := right()
		spoil(&got)
		if o.judge(Restore, got) == "" {
			t.Errorf("a wrong %s passes", name)
		}
	}
}

func TestNoProductCode(t *testing.T) {
	p, err := build.ImportDir(".", 0)
	check(t, err)
	for _, path := range p.Imports {
		if strings.HasPrefix(path, "etcd-steward/") && path != "etcd-steward/integration/lab" {
			t.Errorf("the oracle's package imports %s", path)
		}
	}
}
