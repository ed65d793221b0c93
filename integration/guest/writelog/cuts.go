package writelog

import (
	"io"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
)

// blockSize is the unit that a disk writes whole or not at all.
const blockSize = 4096

// A Cut is a disk after a power cut.
type Cut struct {
	// After is the number of requests before the cut.
	After int
	// Dropped is how many blocks of the writes since the last flush are lost.
	Dropped int
	blocks  blocks
}

// WriteOnto writes the disk's content to a file of zeros.
func (c Cut) WriteOnto(disk io.WriterAt) error {
	for n, data := range c.blocks {
		if _, err := disk.WriteAt(data, n*blockSize); err != nil {
			return err
		}
	}
	return nil
}

// blocks has the blocks that were written, by number. Their bytes are shared and never changed.
type blocks map[int64][]byte

// apply makes a write that lies within one block.
func (b blocks) apply(w Request) {
	n, data := w.Offset/blockSize, w.Data
	if len(data) < blockSize {
		data = make([]byte, blockSize)
		copy(data, b[n])
		copy(data[w.Offset%blockSize:], w.Data)
	}
	b[n] = data
}

// splitWrite divides a write at the borders of blocks.
func splitWrite(w Request) (parts []Request) {
	for at, data := w.Offset, w.Data; len(data) > 0; {
		n := min(int64(len(data)), blockSize-at%blockSize)
		parts = append(parts, Request{Offset: at, Data: data[:n]})
		at, data = at+n, data[n:]
	}
	return parts
}

// partialDraws is how many random parts of the unflushed blocks are tried at each cut.
const partialDraws = 3

// drawLosses returns different random choices of some, but not all, of n blocks.
func drawLosses(n int, chance *rand.Rand) (all [][]bool) {
	for range partialDraws {
		lost := make([]bool, n)
		for i := range lost {
			lost[i] = chance.IntN(2) == 0
		}
		same := func(other []bool) bool { return slices.Equal(lost, other) }
		if slices.Contains(lost, true) && slices.Contains(lost, false) && !slices.ContainsFunc(all, same) {
			all = append(all, lost)
		}
	}
	return all
}

// Cuts yields the disks that a power cut can leave of one that began as zeros. After each write and each mark
// from index first on, these are the disk with all writes, and up to three that have lost a random part of
// the blocks since the last flush. After a mark, another has lost all of those. A flush changes no content.
func Cuts(log []Request, first int, chance *rand.Rand) iter.Seq[Cut] {
	return func(yield func(Cut) bool) {
		durable := blocks{}
		var cached []Request
		cut := func(after int, lost []bool) Cut {
			c := Cut{After: after, blocks: maps.Clone(durable)}
			for i, w := range cached {
				if !lost[i] {
					c.blocks.apply(w)
				} else {
					c.Dropped++
				}
			}
			return c
		}
		for i, r := range log {
			if r.Flush {
				for _, w := range cached {
					durable.apply(w)
				}
				cached = nil
			} else if !r.Mark {
				cached = slices.Concat(cached, splitWrite(r))
			}
			if i < first || len(r.Data) == 0 {
				continue
			}
			losses := append([][]bool{make([]bool, len(cached))}, drawLosses(len(cached), chance)...)
			if r.Mark && len(cached) > 0 {
				losses = append(losses, slices.Repeat([]bool{true}, len(cached)))
			}
			for _, lost := range losses {
				if !yield(cut(i+1, lost)) {
					return
				}
			}
		}
	}
}
