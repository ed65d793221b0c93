package dbfile

import (
	"bytes"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"testing"
)

// The comparison with files is in outline_read_test.go.

func TestUpdateCRC(t *testing.T) {
	data := make([]byte, maxOutlinedPage-pageHeaderSize)
	rand.NewChaCha8([32]byte{1}).Read(data)
	for i, n := range []int{0, 1, 17, 4095, 4096, 4097, 8192, 1<<20 + 3, len(data)} {
		s, before := make(ValueStub, stubSize), uint32(i)*0x9E3779B9
		s.fillFrom(0, true, data[:n])
		if got, want := s.UpdateCRC(before), crc32.Update(before, castagnoli, data[:n]); got != want {
			t.Errorf("%d bytes: got %08x, want %08x", n, got, want)
		}
	}
}

// overlapping returns a file in which every page is a branch page with this many overflow pages.
func overlapping(pages int, overflow uint32) []byte {
	data := make([]byte, pages*usualPageSize)
	for id := 2; id < pages; id++ {
		page := data[id*usualPageSize:]
		order.PutUint64(page, uint64(id))
		order.PutUint16(page[8:], branchFlag)
		order.PutUint32(page[12:], overflow)
	}
	return data
}

type counter struct{ n int }

func (c *counter) Write(p []byte) (int, error) {
	c.n += len(p)
	return len(p), nil
}

// TestOverlappingPages: pages that all claim their followers cost neither quadratic space nor much memory.
func TestOverlappingPages(t *testing.T) {
	const longest = maxOutlinedPage / usualPageSize
	for _, overflow := range []uint32{7, longest - 1, longest, 1<<32 - 1} {
		data, out := overlapping(6000, overflow), &counter{}
		w := NewOutlineWriter(out, nil)
		for rest := data; len(rest) > 0; rest = rest[min(len(rest), 32<<10):] {
			w.Write(rest[:min(len(rest), 32<<10)])
			if cap(w.held) > maxOutlinedPage*5/4 {
				t.Fatalf("overflow %d: %d bytes are held", overflow, cap(w.held))
			}
		}
		index, err := w.Close()
		if err != nil || index.Skipped == 0 || out.n > 2*len(data)+2*maxOutlinedPage {
			t.Errorf("overflow %d: an outline of %d bytes for %d, %d pages skipped (%v)", overflow, out.n,
				len(data), index.Skipped, err)
		}
	}
}

// TestOutlineInPieces: how the file is cut into writes does not change the outline.
func TestOutlineInPieces(t *testing.T) {
	data := append(overlapping(outlineGroupPages+9, 1), "rest"...)
	var want []byte
	for _, n := range []int{len(data), 1, 27, usualPageSize, usualPageSize + 1, 3 * usualPageSize} {
		var out bytes.Buffer
		w := NewOutlineWriter(&out, nil)
		for rest := data; len(rest) > 0; rest = rest[min(len(rest), n):] {
			w.Write(rest[:min(len(rest), n)])
		}
		index, err := w.Close()
		if err != nil {
			t.Fatal(err)
		}
		if want == nil {
			want = out.Bytes()
		}
		page, form := index.Page(out.Bytes(), outlineGroupPages+1)
		if !bytes.Equal(out.Bytes(), want) || index.Skipped != 1 || index.Size != int64(len(data)) ||
			form != FormWhole ||
			!bytes.Equal(page, data[(outlineGroupPages+1)*usualPageSize:][:2*usualPageSize]) {
			t.Errorf("pieces of %d bytes give another outline", n)
		}
	}
}

func TestOutlineDestinationFails(t *testing.T) {
	r, closed, err := os.Pipe()
	if err = errors.Join(err, r.Close(), closed.Close()); err != nil {
		t.Fatal(err)
	}
	w := NewOutlineWriter(closed, nil)
	if _, err := w.Write(overlapping(100, 0)); !errors.Is(err, os.ErrClosed) {
		t.Errorf("Write: got %v, want the destination's error", err)
	}
	if _, err := w.Close(); !errors.Is(err, os.ErrClosed) {
		t.Errorf("Close: got %v, want the destination's error", err)
	}
}
