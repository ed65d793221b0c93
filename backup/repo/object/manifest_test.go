package object_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/repotest"
)

func TestValidateManifest(t *testing.T) {
	for name, change := range map[string]func(m *object.Manifest){
		"ID":            func(m *object.Manifest) { m.ID = "x" },
		"cluster":       func(m *object.Manifest) { m.Cluster = "a/b" },
		"timeline":      func(m *object.Manifest) { m.Timeline.Cut = 0 },
		"revision 0":    func(m *object.Manifest) { m.Database.Revision = 0 },
		"compaction":    func(m *object.Manifest) { m.Database.CompactRevision = 11 },
		"compaction -1": func(m *object.Manifest) { m.Database.CompactRevision = -1 },
		"odd size":      func(m *object.Manifest) { m.Database.Size = 511 },
		"no size":       func(m *object.Manifest) { m.Database.Size = 0 },
		"huge size":     func(m *object.Manifest) { m.Database.Size = 1<<63 - 512 },
		"key":           func(m *object.Manifest) { m.Object.Key = "../etc/passwd" },
		"unencrypted":   func(m *object.Manifest) { m.Object.Recipients = nil },
		"no blocks":     func(m *object.Manifest) { m.Object.Blocks = nil },
		"more blocks": func(m *object.Manifest) {
			m.Object.Blocks = append(m.Object.Blocks, object.Block{Size: 1})
		},
		"empty block":  func(m *object.Manifest) { m.Object.Blocks[0].Size = 0 },
		"long block":   func(m *object.Manifest) { m.Object.Blocks[0].Size = 401 },
		"huge block":   func(m *object.Manifest) { m.Object.Blocks[0].Size, m.Object.Size = 1<<21, 1<<22 },
		"block size 0": func(m *object.Manifest) { m.Object.BlockSize = 0 },
		"block size":   func(m *object.Manifest) { m.Object.BlockSize = object.MaxBlockSize + 1 },
		"made from x": func(m *object.Manifest) {
			m.MadeFrom = &object.MadeFrom{
				Snapshot: "x",
				Revision: 10,
			}
		},
		"made from a hole": func(m *object.Manifest) {
			m.MadeFrom = &object.MadeFrom{Snapshot: m.ID, Revision: 4, First: 6, Last: 10, Segments: 1}
		},
		"made from nothing": func(m *object.Manifest) {
			m.MadeFrom = &object.MadeFrom{
				Snapshot: m.ID,
				Revision: 9,
			}
		},
		"made of more": func(m *object.Manifest) {
			m.MadeFrom = &object.MadeFrom{Snapshot: m.ID, Revision: 4, First: 5, Last: 11, Segments: 1}
		},
		"proven later": func(m *object.Manifest) {
			m.MadeFrom = &object.MadeFrom{
				Snapshot: m.ID, Revision: 12,
				Proof: &object.MemberProof{Revision: 11},
			}
		},
	} {
		m, _ := repotest.NewManifest(object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 10, repotest.Day)
		if err := m.Validate(); err != nil {
			t.Fatal(err)
		}
		change(m)
		if err := m.Validate(); err == nil {
			t.Errorf("%s: %+v is valid", name, m)
		}
		if _, err := object.EncodeManifest(m); err == nil {
			t.Errorf("%s: Encode accepts it", name)
		}
	}
}

// TestMadeFrom checks that the field made_from is read back exactly, and missing for a streamed snapshot.
func TestMadeFrom(t *testing.T) {
	m, _ := repotest.NewManifest(object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 10, repotest.Day)
	plain, err := object.EncodeManifest(m)
	if err != nil || bytes.Contains(plain, []byte("made_from")) {
		t.Errorf("a streamed one: %v\n%s", err, plain)
	}
	for name, from := range map[string]*object.MadeFrom{
		"forward": {
			Snapshot: m.ID, Revision: 4, First: 5, Last: 10, Segments: 2, AssumedLeases: 1,
			Made:    repotest.Day,
			Seconds: 0.5, Host: "h", Steward: "test",
			Proof: &object.MemberProof{
				Revision: 9, CompactRevision: 3, HashKV: 7, MemberID: "00000000000000aa",
				Time: repotest.Day,
			},
		},
		"back": {Snapshot: m.ID, Revision: 12, Made: repotest.Day},
	} {
		m.MadeFrom = from
		doc, err := object.EncodeManifest(m)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		got, err := object.DecodeManifest(doc)
		if d := cmp.Diff(m, got); err != nil || d != "" {
			t.Errorf("%s: %v (-want +got):\n%s", name, err, d)
		}
	}
}

// TestManifestDamage checks that every changed, missing or added byte is detected.
func TestManifestDamage(t *testing.T) {
	m, _ := repotest.NewManifest(object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 5, repotest.Day)
	raw, err := object.EncodeManifest(m)
	if err != nil {
		t.Fatal(err)
	}
	check := func(what string, at int, b []byte) {
		t.Helper()
		if _, err := object.DecodeManifest(b); !errors.Is(err, object.ErrDamaged) {
			t.Fatalf("%s at byte %d: %v, want %v", what, at, err, object.ErrDamaged)
		}
	}
	for at := range raw {
		for bit := range 8 {
			b := slices.Clone(raw)
			b[at] ^= 1 << bit
			check("a flipped bit", at, b)
		}
		check("a cut", at, raw[:at])
		check("a missing byte", at, slices.Delete(slices.Clone(raw), at, at+1))
		check("a byte more", at, slices.Insert(slices.Clone(raw), at, ' '))
	}
	check("a byte more", len(raw), append(slices.Clone(raw), '\n'))
	check("too much", len(raw), append(raw, make([]byte, object.MaxDocument)...))
}

// FuzzManifest checks that a document with a valid checksum neither panics nor passes unless it is
// consistent.
func FuzzManifest(f *testing.F) {
	m, _ := repotest.NewManifest(object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 5, repotest.Day)
	raw, err := object.EncodeManifest(m)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
	for range 20 {
		b := slices.Clone(raw)
		b[rand.IntN(len(b))] = "0123456789-\"{}[],"[rand.IntN(17)]
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := object.DecodeManifest(repotest.FixChecksum(b))
		if err != nil {
			if !errors.Is(err, object.ErrDamaged) && !errors.Is(err, object.ErrNewerFormat) {
				t.Fatalf("%v is neither damage nor a newer format", err)
			}
			return
		}
		again, err := object.EncodeManifest(m)
		if err != nil {
			t.Fatalf("a decoded manifest cannot be encoded: %v", err)
		}
		back, err := object.DecodeManifest(again)
		if err != nil || !cmp.Equal(m, back) {
			t.Fatalf("a manifest changes when it is encoded: %v\n%s", err, cmp.Diff(m, back))
		}
	})
}
