package salvage

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup/revision"
)

const (
	// mostValues bounds the memory to about 70 MB. Beyond it, the log counts as beginning anew.
	mostValues = 1 << 20
	// anchorsNeeded is more than one, since the log may begin between a request and its repetition.
	anchorsNeeded = 3
	// sectorBytes is the least that a disk loses.
	sectorBytes = 512
)

// loggedValues are all that a log has asked to put. Pages have no checksums, so only these show that a value
// which spans several pages has lost one of them.
type loggedValues struct {
	puts  map[loggedPut]struct{}
	since uint64 // it has all entries after this index
}

// A loggedPut has the sums of a key and a value. Any request has an entry with only those.
type loggedPut struct {
	key, value uint64
	// replaces is the revision that the request has demanded of its key.
	replaces int64
	// length stands in for the sum in a further entry for a long value.
	length int
}

// unchangedValue stands for the value of a put that keeps the old one.
const unchangedValue = 0

func (v *loggedValues) add(index uint64, p *pb.PutRequest, replaces int64) {
	if len(v.puts) >= mostValues {
		v.puts = nil
		v.since = index
	}
	if v.puts == nil {
		v.puts = map[loggedPut]struct{}{}
	}
	key, value := auditSum(p.GetKey()), auditSum(p.GetValue())
	if p.GetIgnoreValue() {
		value = unchangedValue
	}
	v.puts[loggedPut{key: key, value: value}] = struct{}{}
	v.puts[loggedPut{key: key, value: value, replaces: replaces}] = struct{}{}
	if len(p.GetValue()) >= sectorBytes {
		v.puts[loggedPut{key: key, length: len(p.GetValue())}] = struct{}{}
	}
}

func (v *loggedValues) has(p loggedPut) bool {
	_, found := v.puts[p]
	return found
}

type keyAge struct {
	version, modified int64
	value             uint64 // its sum
}

// A logOrigin follows the records of a database, to find from where on they were made by a log.
type logOrigin struct {
	log      *logComparison
	previous []keyAge // of each key, by its position
	// A client can put the same value for years, but replace one revision only once: such a put is an anchor.
	anchors int
	// echoes counts the current values that were put without a condition, where etcd may have refused that.
	echoes int
	doubt  string
}

func (o *logOrigin) add(r revision.Record) (more bool, _ error) {
	kv, err := revision.ParseKeyValue(r.Value)
	if err != nil || len(kv.Key) == 0 {
		return true, err
	}
	k := o.log.find(kv.Key)
	now := keyAge{}
	if !r.Tombstone {
		now = keyAge{kv.Version, int64(r.Revision), auditSum(kv.Value)}
	}
	if !r.Tombstone && !o.admits(kv, now, o.previous[k.position]) {
		o.doubt = fmt.Sprintf("its database has a value of %.128q, at revision %d, that its log never wrote",
			kv.Key, r.Revision)
	}
	if k.echoed && k.revision == now.modified {
		o.echoes++
	}
	o.previous[k.position] = now
	return o.doubt == "", nil
}

// admits reports whether a record can be as it was written.
func (o *logOrigin) admits(kv revision.KeyValue, now, previous keyAge) bool {
	asked, key := &o.log.asked, auditSum(kv.Key)
	isLogged := o.anchors >= anchorsNeeded || now.modified >= o.log.logged
	if previous.modified > 0 &&
		asked.has(loggedPut{key: key, value: now.value, replaces: previous.modified}) {
		o.anchors++
	}
	kept := previous.value == now.value || previous.version != now.version-1
	if asked.has(loggedPut{key: key, value: now.value}) ||
		kept && asked.has(loggedPut{key: key, value: unchangedValue}) {
		return true
	}
	// Echoes prove less than anchors, so the log must also have what the value was before it was torn.
	looksTorn := len(kv.Value) >= sectorBytes && asked.has(loggedPut{key: key, length: len(kv.Value)})
	return !isLogged && (o.echoes < anchorsNeeded || !looksTorn)
}
