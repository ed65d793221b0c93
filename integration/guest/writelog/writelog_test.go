package writelog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// sector returns a sector that begins with numbers.
func sector(numbers ...uint64) []byte {
	b := make([]byte, sectorSize)
	binary.Encode(b, binary.LittleEndian, numbers)
	return b
}

func TestReader(t *testing.T) {
	head, data := sector(0x6a736677736872, 1, 2, 512), bytes.Repeat([]byte("x"), 1024)
	log := bytes.NewBuffer(slices.Concat(head, sector(3, 2, 0), data, sector(0, 0, 1)))
	r, err := NewReader(log)
	if err != nil || r.Flushed != 2 {
		t.Fatalf("got %+v, %v", r, err)
	}
	got, err := r.Rest()
	if err != nil || len(got) != 2 || got[0].Offset != 1536 || !bytes.Equal(got[0].Data, data) ||
		got[0].Flush || !got[1].Flush {
		t.Fatalf("got %+v, %v", got, err)
	}
	log.Write(slices.Concat(sector(8, 100, 4), sector(1, 2, 0), data))
	if got, err = r.Rest(); err != nil || len(got) != 2 || got[0].Data != nil || got[1].Offset != 512 {
		t.Fatalf("after the log has grown by a discard and a write: got %+v, %v", got, err)
	}
	for name, bad := range map[string][]byte{
		"no header":      sector(),
		"larger sectors": sector(magic, 1, 0, 4096),
		"a hole":         slices.Concat(head, sector()),
		"an FUA write":   slices.Concat(head, sector(0, 2, 2), data),
		"a huge write":   slices.Concat(head, sector(0, 1<<50, 0)),
		"missing data":   slices.Concat(head, sector(0, 2, 0)),
		"half an entry":  slices.Concat(head, sector(0, 0, 1)[:100]),
	} {
		if r, err = NewReader(bytes.NewReader(bad)); err == nil {
			_, err = r.Rest()
		}
		if err == nil {
			t.Errorf("a log with %s was accepted", name)
		}
	}
}

// image is a disk of three blocks.
type image [3 * blockSize]byte

func (m *image) WriteAt(p []byte, at int64) (int, error) { return copy(m[at:], p), nil }

// letters returns a write of half a block for each letter, beginning at a half.
func letters(half int64, text string) Request {
	r := Request{Offset: half * blockSize / 2}
	for _, letter := range []byte(text) {
		r.Data = append(r.Data, bytes.Repeat([]byte{letter}, blockSize/2)...)
	}
	return r
}

func describeCuts(t *testing.T, log []Request, seed uint64) (all []string) {
	for _, c := range slices.Collect(Cuts(log, 2, rand.New(rand.NewPCG(seed, 0)))) {
		var m image
		if err := c.WriteOnto(&m); err != nil {
			t.Fatal(err)
		}
		var text []byte
		for half := range slices.Chunk(m[:], blockSize/2) {
			text = append(text, max(half[0], '.'))
		}
		all = append(all, fmt.Sprintf("%d:%s-%d", c.After, text, c.Dropped))
	}
	return all
}

// TestCuts checks that many seeds together give exactly the disks that are possible.
func TestCuts(t *testing.T) {
	mark, flush := Request{Data: []byte("mark"), Mark: true}, Request{Flush: true}
	log := []Request{letters(0, "aa"), flush, letters(1, "bbb"), mark, flush, letters(4, "c"), flush, mark}
	seen := map[string]int{}
	const seeds = 100
	for seed := range uint64(seeds) {
		cuts := describeCuts(t, log, seed)
		if !slices.Equal(cuts, describeCuts(t, log, seed)) {
			t.Fatalf("seed %d does not repeat", seed)
		}
		for i, c := range cuts {
			if seen[c]++; slices.Index(cuts, c) != i {
				t.Errorf("seed %d yields %s twice", seed, c)
			}
		}
	}
	always := strings.Fields("3:abbb..-0 4:abbb..-0 4:aa....-2 6:abbbc.-0 8:abbbc.-0")
	want := append(strings.Fields("3:ab....-1 3:aabb..-1 4:ab....-1 4:aabb..-1"), always...)
	slices.Sort(want)
	if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	for _, c := range always {
		if seen[c] != seeds {
			t.Errorf("%s came %d times in %d seeds", c, seen[c], seeds)
		}
	}
}
