package doctor

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"sync"
)

// matcher finds the signatures that a line shows, in one pass over the line: it looks for the beginning of
// one text of each alternative.
type matcher struct {
	maybe   [1 << 12]bool // by a hash of four bytes: a text may begin with them
	anchors map[uint32][]anchor
}

// anchor is the text by which an alternative is found.
type anchor struct {
	text      []byte
	all       []string // that the line must contain
	signature int
	over      bool // it shows that the problem is over
}

// anchorLeast is how long an anchor must be.
const anchorLeast = 4

var theMatcher = sync.OnceValue(func() *matcher {
	m := &matcher{anchors: map[uint32][]anchor{}}
	for i, s := range Signatures {
		for _, all := range s.Any {
			m.add(i, all, false)
		}
		for _, text := range s.Over {
			m.add(i, []string{text}, true)
		}
	}
	return m
})

// add uses the longest text as the anchor, since it is the rarest.
func (m *matcher) add(signature int, all []string, over bool) {
	longest := slices.MaxFunc(all, func(a, b string) int { return cmp.Compare(len(a), len(b)) })
	if len(longest) < anchorLeast {
		panic("unreachable: a signature's text is too short: " + longest)
	}
	key := binary.LittleEndian.Uint32([]byte(longest))
	m.maybe[hashOf(key)] = true
	m.anchors[key] = append(m.anchors[key], anchor{[]byte(longest), all, signature, over})
}

func hashOf(key uint32) uint32 { return key * 2654435761 >> 20 }

// each calls f for every alternative that a line shows, so perhaps several times for a signature.
func (m *matcher) each(line []byte, f func(signature int, over bool)) {
	for i := 0; i+anchorLeast <= len(line); i++ {
		key := binary.LittleEndian.Uint32(line[i:])
		if !m.maybe[hashOf(key)] {
			continue
		}
		for _, a := range m.anchors[key] {
			if bytes.HasPrefix(line[i:], a.text) && containsAll(line, a.all) {
				f(a.signature, a.over)
			}
		}
	}
}

func containsAny(line []byte, texts []string) bool {
	return slices.ContainsFunc(texts, func(t string) bool { return bytes.Contains(line, []byte(t)) })
}

func containsAll(line []byte, texts []string) bool {
	return !slices.ContainsFunc(texts, func(t string) bool { return !bytes.Contains(line, []byte(t)) })
}
