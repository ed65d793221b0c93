package audit

import (
	"etcd-steward/backup/revision"
)

const (
	// mostValues bounds the memory to about 50 MB. Beyond it, the log counts as beginning anew.
	mostValues = 1 << 20
	// anchorsNeeded is more than one, since the log may begin between a request and its repetition.
	anchorsNeeded = 3
)

// values are all that a log has asked to put. Pages have no checksums, so only these show that a value which
// spans several pages has lost one of them.
type values map[put]struct{}

// A put has the sums of a key and a value.
type put struct {
	key, value uint64
	// replaces is the revision that the request has demanded of its key; 0 in the entry that any put has.
	replaces int64
}

// unchanged stands for the value of a put that keeps the old one.
const unchanged = 0

func (v *values) add(p put) {
	if *v == nil || len(*v) >= mostValues {
		*v = values{}
	}
	(*v)[p] = struct{}{}
	(*v)[put{key: p.key, value: p.value}] = struct{}{}
}

func (v values) has(p put) bool {
	_, found := v[p]
	return found
}

// An origin follows the records of a database, to find from where on they were made by a log.
type origin struct {
	asked   values
	anchors int
}

// admits reports whether a record can be as it was written. previous is its key's last record. A client
// can put the same value for years, but replace one revision only once: such a put is an anchor.
func (o *origin) admits(kv revision.KeyValue, previous keyAge) bool {
	key, value, replaced := sum(kv.Key), sum(kv.Value), previous.modified
	if o.anchors >= anchorsNeeded {
		kept := previous.value == value || previous.version != kv.Version-1
		return o.asked.has(put{key: key, value: value}) ||
			kept && o.asked.has(put{key: key, value: unchanged})
	}
	if replaced > 0 && o.asked.has(put{key, value, replaced}) {
		o.anchors++
	}
	return true
}
