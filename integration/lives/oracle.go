package lives

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A State is the content of etcd, or of a restored database.
type State struct {
	Revision int64
	Keys     []*mvccpb.KeyValue // sorted
	Users    []string           // sorted
	Leases   []int64            // only of a database
}

type digest [sha256.Size]byte

// digest covers all fields of all keys.
func (s State) digest() digest {
	var b []byte
	for _, kv := range s.Keys {
		b = fmt.Appendf(b, "%s %x %d %d %d %d\n", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version,
			kv.Lease)
	}
	return sha256.Sum256(b)
}

// newestValue orders states by their last write, since every value is a larger number than the one before.
func (s State) newestValue() (newest int) {
	for _, kv := range s.Keys {
		n, _ := strconv.Atoi(string(kv.Value))
		newest = max(newest, n)
	}
	return newest
}

func (s State) String() string {
	const shown = 20
	var last []string
	for _, kv := range s.Keys[max(0, len(s.Keys)-shown):] {
		last = append(last, fmt.Sprintf("%s@%d", kv.Key, kv.ModRevision))
	}
	return fmt.Sprintf("%d keys %v, users %v", len(s.Keys), last, s.Users)
}

// An oracle knows every state that etcd has had, in any history.
type oracle struct {
	states map[int64][]State // by revision
	// offline is set once a snapshot may have been made from an older one, whose users it has.
	offline bool
}

func (o *oracle) note(s State) { o.states[s.Revision] = append(o.states[s.Revision], s) }

func (o *oracle) revisions() []int64 { return slices.Sorted(maps.Keys(o.states)) }

// judge returns what is wrong with the data that a command has returned, or "".
func (o *oracle) judge(way Way, got Outcome) string {
	had, sum := o.states[got.Revision], got.Data.digest()
	if !slices.ContainsFunc(had, func(s State) bool { return s.digest() == sum }) {
		var all []string
		for _, s := range had {
			all = append(all, s.String())
		}
		return fmt.Sprintf("a state that never existed: %v; etcd had %s", got.Data,
			strings.Join(slices.Compact(all), " or "))
	}
	if way == Get {
		return ""
	}
	for _, kv := range got.Data.Keys {
		if kv.Lease != 0 && !slices.Contains(got.Data.Leases, kv.Lease) {
			return fmt.Sprintf("key %s without its lease %d", kv.Key, kv.Lease)
		}
	}
	sameUsers := func(s State) bool { return slices.Equal(s.Users, got.Data.Users) }
	for rev, states := range o.states {
		isSource := rev == got.Snapshot || o.offline && rev < got.Snapshot
		if isSource && slices.ContainsFunc(states, sameUsers) {
			return ""
		}
	}
	return fmt.Sprintf("users %v, which etcd did not have at the snapshot's revision %d", got.Data.Users,
		got.Snapshot)
}
