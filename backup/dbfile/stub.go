package dbfile

import (
	"hash/crc32"
	"sync"
)

// A ValueStub stands for a record's value:
//
//	stub    hash of the key that is changed u64, CRC-32C u32, length u32, whether that key is not empty u8
//
// The CRC and the length are those of the revision key and the value together.
type ValueStub []byte

const stubSize = 17

var stubCRCTable = crc32.MakeTable(crc32.Castagnoli)

// fillFrom describes a record, which is its revision key and its value.
func (s ValueStub) fillFrom(keyHash uint64, named bool, record []byte) {
	outlineOrder.PutUint64(s, keyHash)
	outlineOrder.PutUint32(s[8:], crc32.Checksum(record, stubCRCTable))
	outlineOrder.PutUint32(s[12:], uint32(len(record)))
	if s[16] = 0; named {
		s[16] = 1
	}
}

// Key returns the maphash of the key that the record changes, and false if that key is empty.
func (s ValueStub) Key() (hash uint64, named bool) { return outlineOrder.Uint64(s), s[16] != 0 }

// UpdateCRC returns what crc32.Update returns for the record's revision key and value.
//
// A CRC is linear: that of A and B is that of A, multiplied by x to the number of B's bits, plus that of B.
func (s ValueStub) UpdateCRC(crc uint32) uint32 {
	p, n := powers(), outlineOrder.Uint32(s[12:])
	if n >= powerSteps {
		crc = multiply(crc, p.high[n/powerSteps])
	}
	return multiply(crc, p.low[n%powerSteps]) ^ outlineOrder.Uint32(s[8:])
}

const powerSteps = 1 << 12

// powerTable has x^(8n) for n in steps of one byte, and in steps of powerSteps bytes.
type powerTable struct {
	low  [powerSteps]uint32
	high [maxOutlinedPage / powerSteps]uint32
}

var powers = sync.OnceValue(func() *powerTable {
	const one, x8 = 1 << 31, 1 << 23 // the highest bit is the lowest coefficient
	p := &powerTable{}
	p.low[0], p.high[0] = one, one
	for i := 1; i < len(p.low); i++ {
		p.low[i] = multiply(p.low[i-1], x8)
	}
	step := multiply(p.low[powerSteps-1], x8)
	for i := 1; i < len(p.high); i++ {
		p.high[i] = multiply(p.high[i-1], step)
	}
	return p
})

// multiply returns the product of two polynomials modulo Castagnoli's.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b & -(a >> 31)
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return product
}
