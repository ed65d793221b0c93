package foreign

import "testing"

// TestDatabaseIsNoTar: a database is recognized whatever the bytes of its meta page add up to.
func TestDatabaseIsNoTar(t *testing.T) {
	page := make([]byte, 4096)
	order.PutUint32(page[metaMagic:], 0xED0CDAED)
	order.PutUint32(page[metaPageSize:], uint32(len(page)))
	for tx := range uint64(10000) {
		order.PutUint64(page[metaTxID:], tx)
		order.PutUint64(page[metaChecksum:], checksumOf(page))
		if f, _ := detect(page); f != formatDatabase {
			t.Errorf("transaction %d: got the format %q", tx, f)
		}
	}
}
