package salvage

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// settings are the buckets beside the keys. A reference can lead to a page that has since been used for
// something else, so each is recognised by what it holds.
type settings struct {
	sources []*scan // the damaged file, then an older snapshot
	buckets map[bucketName][]element
	// applied is the index of the newest commit that was found; 0 if there is none.
	applied     uint64
	authEnabled bool
	alarms      []element
	// freshLeases means that the leases are those of that commit.
	freshLeases bool
}

func readSettings(sources []*scan) *settings {
	s := &settings{sources: sources, buckets: map[bucketName][]element{}}
	if len(sources) > 0 && len(sources[0].catalogs) > 0 { // a snapshot's index may be of an earlier log
		s.applied = sources[0].catalogs[0].index
	}
	s.take(metaBucket, isMeta)
	s.take(clusterBucket, isClusterSetting)
	s.take(membersBucket, isMember)
	s.take(removedBucket, func(e element) bool { return isMemberID(e.key) && string(e.value) == "removed" })
	leases, found := s.take(leaseBucket, func(e element) bool { return leaseOf(e) != nil })
	s.freshLeases = found && leases.index == s.applied
	alarms, _ := s.take(alarmBucket, func(e element) bool { return len(e.value) == 0 })
	s.alarms = alarms.elements
	s.buckets[alarmBucket] = nil // they name the old members
	s.buckets[keyBucket] = nil
	return s
}

// take keeps the newest version of a bucket.
func (s *settings) take(name bucketName, valid func(element) bool) (v version, found bool) {
	for _, source := range s.sources {
		v, found = source.newest(name, valid)
		if found {
			break
		}
	}
	s.buckets[name] = v.elements
	return v, found
}

func isMeta(e element) bool {
	switch string(e.key) {
	case indexKey, "term":
		return len(e.value) == 8
	case scheduledKey, finishedKey:
		_, _, ok := parsePlace(e.value)
		return ok
	case "confState":
		return json.Valid(e.value)
	}
	return string(e.key) == "storageVersion" && isVersion(e.value)
}

func isVersion(value []byte) bool { return len(value) < 16 && strings.HasPrefix(string(value), "3.") }

func isClusterSetting(e element) bool {
	return string(e.key) == "clusterVersion" && isVersion(e.value) || string(e.key) == "downgrade" && json.Valid(e.value)
}

func isMemberID(key []byte) bool {
	_, err := strconv.ParseUint(string(key), 16, 64)
	return err == nil
}

func isMember(e element) bool {
	var m dbfile.Member
	return json.Unmarshal(e.value, &m) == nil && strconv.FormatUint(m.ID, 16) == string(e.key)
}

func leaseKey(id int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(id)) } //nolint:gosec // as etcd does

// leaseOf returns nil for anything else.
func leaseOf(e element) *leasepb.Lease {
	var l leasepb.Lease
	if proto.Unmarshal(e.value, &l) != nil || !bytes.Equal(leaseKey(l.GetID()), e.key) {
		return nil
	}
	return &l
}

// recentEntries is more than a disk's cache can have lost of commits.
const recentEntries = 10_000

// takeUsers keeps users and roles. Without them it turns authentication off, since nobody could log in.
func (s *settings) takeUsers(log *survey) UsersState {
	auth, hasSwitch := s.take(authBucket, func(e element) bool {
		return string(e.key) == authEnabledKey && len(e.value) == 1 ||
			string(e.key) == authRevisionKey && len(e.value) == 8
	})
	users, hasUsers := s.take(usersBucket, func(e element) bool {
		var u authpb.User
		return proto.Unmarshal(e.value, &u) == nil && bytes.Equal(u.GetName(), e.key) && !isRole(&u)
	})
	roles, hasRoles := s.take(rolesBucket, func(e element) bool {
		var r authpb.Role
		return proto.Unmarshal(e.value, &r) == nil && bytes.Equal(r.GetName(), e.key)
	})
	s.authEnabled = bytes.Equal(valueOf(auth.elements, authEnabledKey), []byte{1})
	whole := hasUsers && hasRoles && valueOf(users.elements, "root") != nil
	oldest := min(auth.index, users.index, roles.index)
	if users.paged || roles.paged {
		oldest -= min(oldest, recentEntries)
	}
	switch {
	case s.authEnabled && !whole, !hasSwitch && log.settings.Authenticated:
		s.buckets[authBucket] = nil
		return UsersLost
	case !s.authEnabled && log.enablesAuth > auth.index:
		return UsersLost
	case !hasSwitch:
		return UsersUnknown
	case log.settings.AuthChanged > oldest, !hasUsers, !hasRoles:
		return UsersOutdated
	case len(users.elements) > 0 && min(auth.index, users.index, roles.index)+1 < log.first:
		return UsersOutdated // the log does not show what happened since
	}
	return UsersKept
}

// isRole tells a role from a user: both begin with a name, and a role's permission looks like a password.
func isRole(u *authpb.User) bool { return len(u.GetPassword()) > 0 && u.GetPassword()[0] != '$' }

// forApplier returns what the log's requests met. It follows takeUsers.
func (s *settings) forApplier(log *survey, users UsersState) ApplierSettings {
	meta := s.buckets[metaBucket]
	stored := ApplierSettings{
		Index: s.applied, Lags: numberOf(meta, "term") == 0, Compacted: compactionOf(meta),
		Unrelated:    s.applied == 0 || log.last < s.applied || log.first > s.applied+1,
		LeasesUnsure: !s.freshLeases, UsersUnsure: users != UsersKept,
	}
	add := func(bucket bucketName, elements ...element) {
		for _, e := range elements {
			err := stored.Add(string(bucket), e.key, e.value)
			stored.Unrelated = stored.Unrelated || err != nil
		}
	}
	for _, bucket := range []bucketName{leaseBucket, authBucket, usersBucket, rolesBucket} {
		add(bucket, s.buckets[bucket]...)
	}
	add(alarmBucket, s.alarms...)
	if s.authEnabled { // takeUsers may have turned it off
		add(authBucket, element{key: []byte(authEnabledKey), value: []byte{1}})
	}
	return stored
}

// guessedLifetime is that of Kubernetes' events, in seconds.
const guessedLifetime = 3600

// updateLeases applies the log's grants and revocations, and adds the leases that keys have. etcd does not
// start without those. It returns how many lifetimes it had to guess.
func (s *settings) updateLeases(lifetimes map[int64]int64, inUse map[int64]bool) (guessed int, _ error) {
	leases := map[string]*leasepb.Lease{}
	for _, e := range s.buckets[leaseBucket] {
		leases[string(e.key)] = leaseOf(e)
	}
	for id, lifetime := range lifetimes {
		key := string(leaseKey(id))
		if lifetime == 0 {
			delete(leases, key)
		} else if leases[key] == nil {
			leases[key] = &leasepb.Lease{ID: id, TTL: lifetime}
		}
	}
	for id := range inUse {
		key := string(leaseKey(id))
		if id != 0 && leases[key] == nil {
			leases[key] = &leasepb.Lease{ID: id, TTL: guessedLifetime}
			guessed++
		}
	}
	s.buckets[leaseBucket] = nil
	for _, key := range slices.Sorted(maps.Keys(leases)) {
		value, err := proto.Marshal(leases[key])
		if err != nil {
			return 0, err
		}
		s.buckets[leaseBucket] = append(s.buckets[leaseBucket], element{key: []byte(key), value: value})
	}
	return guessed, nil
}

// setRevision says that the database is compacted up to its end. It gets no place in a log either, so that it
// is never taken for a snapshot that one continues.
func (s *settings) setRevision(last int64) {
	meta := append(s.buckets[metaBucket], element{key: []byte(indexKey), value: make([]byte, 8)})
	at := revision.Record{Revision: revision.Revision(last)}.AppendKey(nil)
	if last > 1 {
		meta = append(meta, element{key: []byte(scheduledKey), value: at},
			element{key: []byte(finishedKey), value: at})
	}
	s.buckets[metaBucket] = meta // later elements replace earlier ones
}
