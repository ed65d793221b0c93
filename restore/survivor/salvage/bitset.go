package salvage

import (
	"iter"
	"math/bits"
)

const wordBits = 64

// A bitSet has one bit for each position.
type bitSet struct {
	words []uint64
	used  []uint64 // one bit for each word that is not zero
}

// newBitSet returns an empty set for the positions below size.
func newBitSet(size int) bitSet {
	words := size/wordBits + 1
	return bitSet{words: make([]uint64, words), used: make([]uint64, words/wordBits+1)}
}

func bit(i int) uint64 { return 1 << (i % wordBits) }

// Add adds a position.
func (s bitSet) Add(i int) {
	word := i / wordBits
	s.words[word] |= bit(i)
	s.used[word/wordBits] |= bit(word)
}

// Remove removes a position, if the set has it.
func (s bitSet) Remove(i int) {
	word := i / wordBits
	s.words[word] &^= bit(i)
	if s.words[word] == 0 {
		s.used[word/wordBits] &^= bit(word)
	}
}

// Has reports whether the set has a position.
func (s bitSet) Has(i int) bool { return s.words[i/wordBits]&bit(i) != 0 }

// Within yields the positions from one up to another, which it excludes. They can be removed meanwhile.
func (s bitSet) Within(from, to int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := from; i < to; {
			word := i / wordBits
			here := s.words[word] >> (i % wordBits)
			switch {
			case s.used[word/wordBits] == 0:
				i = (word/wordBits + 1) * wordBits * wordBits
			case here == 0:
				i = (word + 1) * wordBits
			case here&1 == 0:
				i += bits.TrailingZeros64(here)
			case !yield(i):
				return
			default:
				i++
			}
		}
	}
}
