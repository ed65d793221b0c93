package keys

import (
	"bytes"
	"fmt"
	"os"

	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/term"
)

// maxKept bounds the bytes of the versions in memory.
const maxKept = 128 << 20

// lastVersions has one version of each key. Values beyond a limit are in a file without a name, which
// vanishes with the process.
type lastVersions struct {
	dir   string
	limit int

	byKey map[string]lastVersion
	bytes int // in memory
	file  *os.File
	end   int64
	free  map[int][]int64 // offsets in the file, by the length of their slots
}

// A lastVersion has no value if its size is set.
type lastVersion struct {
	revision.KeyValue
	offset int64
	size   int
}

func newLastVersions(dir string, limit int) *lastVersions {
	return &lastVersions{dir: dir, limit: limit, byKey: map[string]lastVersion{}, free: map[int][]int64{}}
}

// slotFor rounds a size up, so that the next version of an object can mostly use the same place.
func slotFor(size int) int { return size | 1023 }

// take removes the version of a key, and returns it.
func (l *lastVersions) take(key []byte) (_ revision.KeyValue, found bool, err error) {
	v, found := l.byKey[string(key)]
	delete(l.byKey, string(key))
	if l.bytes -= len(v.Value); v.size > 0 {
		v.Value, l.free[slotFor(v.size)] = make([]byte, v.size), append(l.free[slotFor(v.size)], v.offset)
		_, err = l.file.ReadAt(v.Value, v.offset)
	}
	v.Key = key
	return v.KeyValue, found, err
}

// put keeps a copy of the version of a key that has none.
func (l *lastVersions) put(kv revision.KeyValue) (err error) {
	v := lastVersion{KeyValue: kv}
	v.Key, v.Value = nil, nil
	if l.bytes+len(kv.Value) <= l.limit {
		v.Value, l.bytes = bytes.Clone(kv.Value), l.bytes+len(kv.Value)
	} else {
		v.size = len(kv.Value)
		v.offset, err = l.write(kv.Value)
	}
	if err != nil {
		return fail.New(fail.Usage,
			fmt.Errorf("the selected objects have more than %s, and the disk does not take them: %w",
				term.Bytes(int64(l.limit)), err), "select fewer, with -n, -l or a TYPE, or pass another --spool-dir")
	}
	l.byKey[string(kv.Key)] = v
	return nil
}

func (l *lastVersions) write(value []byte) (offset int64, err error) {
	if l.file == nil {
		if l.file, err = plaintext.Unnamed(l.dir); err != nil {
			return 0, err
		}
	}
	slot := slotFor(len(value))
	if free := l.free[slot]; len(free) > 0 {
		offset, l.free[slot] = free[len(free)-1], free[:len(free)-1]
	} else {
		offset, l.end = l.end, l.end+int64(slot)
	}
	_, err = l.file.WriteAt(value, offset)
	return offset, err
}

func (l *lastVersions) close() {
	if l.file != nil {
		_ = l.file.Close() // nobody will read it
	}
}
