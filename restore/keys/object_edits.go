package keys

import (
	"bytes"
	"context"
	"fmt"
	"os"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/prepare"
)

// EachEdit visits the edits of the selected objects, the oldest first. Without types
// in the query, it leaves out what Kubernetes and operators write in normal operation.
func (h *History) EachEdit(ctx context.Context, q kube.Query, o diff.Options, visit func(*diff.Version) error,
) error {
	e := editSearch{History: h, query: q, fields: o, last: newLastVersions(h.repo.View.Scratch, maxKept)}
	defer e.last.close()
	if h.start != nil {
		for kv, err := range h.view.Get(ctx, h.start, h.Range(q)) {
			if err == nil {
				_, err = e.add(query.Change{KeyValue: kv})
			}
			if err != nil {
				return err
			}
		}
	}
	for c, err := range h.view.History(ctx, h.Span, h.Range(q)) {
		var edit *diff.Version
		if err == nil {
			edit, err = e.add(c)
		}
		if err == nil && edit != nil {
			err = visit(edit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// An editSearch compares each version of the selected objects with the one before.
type editSearch struct {
	*History
	query  kube.Query
	fields diff.Options
	last   *lastVersions
}

// add returns nil unless the change is an edit.
func (e editSearch) add(c query.Change) (*diff.Version, error) {
	object, isObject := e.Object(c.KeyValue)
	if !isObject {
		return nil, nil
	}
	earlier, found, err := e.last.take(c.KeyValue.Key)
	if err != nil || c.Deleted {
		return nil, err
	}
	isSelected := (&diff.Comparison{Query: e.query}).Selects(object)
	if isSelected && (len(e.query.Types) > 0 || !isBookkeeping(object)) {
		err = e.last.put(c.KeyValue)
	}
	if err != nil || !found {
		return nil, err
	}
	before, _ := e.Object(earlier)
	v := diff.NewHistory(e.Reader, before, e.fields).Add(c)
	if v == nil || !v.Edit {
		return nil, nil
	}
	v.Timeline = e.Span.Timeline
	return v, nil
}

func isBookkeeping(o *kube.Object) bool {
	if prepare.OmitRef(o.Ref) != "" {
		return true
	}
	u, err := o.Decode()
	if err != nil {
		return false
	}
	reason, _ := prepare.Omit(u)
	return reason != "" || u.GetLabels()["owner"] == "helm"
}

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
