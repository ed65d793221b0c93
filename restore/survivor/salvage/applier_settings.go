package salvage

import (
	"encoding/binary"
	"fmt"
	"math"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"
)

// ApplierSettings are what a database has beside its keys. The zero value is a new cluster.
type ApplierSettings struct {
	// Index is that of the last entry which the database includes.
	Index uint64
	// Lags means that it may include later entries that changed no key. etcd 3.4 does not count those.
	Lags      bool
	Compacted int64
	// Unrelated means that entries are missing between the database and the log, or the database is lost.
	Unrelated bool
	// LeasesUnsure and UsersUnsure mean that those may be from another moment than Index.
	LeasesUnsure, UsersUnsure bool

	has          map[subject]bool // leases, alarms, and the switch for authentication
	users        map[string]*authpb.User
	roles        map[string]*authpb.Role
	authRevision uint64
}

// Add takes an element of one of the buckets in server/v3 storage/schema. It returns an error for one that
// etcd has not written.
func (s *ApplierSettings) Add(bucket string, key, value []byte) (err error) {
	if s.has == nil {
		s.has = map[subject]bool{}
		s.users = map[string]*authpb.User{}
		s.roles = map[string]*authpb.Role{}
	}
	switch {
	case bucket == "lease":
		var l leasepb.Lease
		err = proto.Unmarshal(value, &l)
		s.has[subject{kind: lease, id: l.GetID()}] = true
	case bucket == "alarm":
		var m pb.AlarmMember
		err = proto.Unmarshal(key, &m)
		s.has[alarmOf(m.GetAlarm(), m.GetMemberID())] = true
	case bucket == "authUsers":
		s.users[string(key)] = new(authpb.User)
		err = proto.Unmarshal(value, s.users[string(key)])
	case bucket == "authRoles":
		s.roles[string(key)] = new(authpb.Role)
		err = proto.Unmarshal(value, s.roles[string(key)])
	case bucket == "auth" && string(key) == "authEnabled":
		s.has[subject{kind: authSwitch}] = string(value) == "\x01"
	case bucket == "auth" && string(key) == "authRevision" && len(value) == 8:
		s.authRevision = binary.BigEndian.Uint64(value)
	}
	return err
}

// HasLease reports whether the database has a lease.
func (s *ApplierSettings) HasLease(id int64) bool { return s.has[subject{kind: lease, id: id}] }

func (s *ApplierSettings) knows(k subjectKind) bool {
	switch k {
	case lease:
		return !s.Unrelated && !s.LeasesUnsure
	case authSwitch, user, role, roleList:
		return !s.Unrelated && !s.UsersUnsure
	}
	return !s.Unrelated
}

// isAsStored reports whether the current entry meets a subject as the database has it.
func (a *Applier) isAsStored(s subject) bool {
	p, changes := a.periods[s]
	return (!changes || p.after < a.index && a.index <= p.until) && a.stored.knows(s.kind)
}

// isLastChange reports whether the database has a subject as the current entry has left it.
func (a *Applier) isLastChange(s subject) bool {
	p := a.periods[s]
	return p.after == a.index && a.index < p.until && a.stored.knows(s.kind)
}

// exists answers for a lease or an alarm.
func (a *Applier) exists(s subject) Answer {
	followed, changed := a.follows[s]
	switch {
	case changed && followed != Maybe:
		return followed
	case a.isAsStored(s):
		return AnswerOf(a.stored.has[s])
	}
	return Maybe
}

// HasLease answers whether a lease exists after the last entry so far.
func (a *Applier) HasLease(id int64) Answer {
	next := *a
	next.index++
	return next.exists(subject{kind: lease, id: id})
}

// mostLifetime is etcd's MaxLeaseTTL.
const mostLifetime = 9_000_000_000

// applySetting applies a request that names no key.
func (a *Applier) applySetting(r *pb.InternalRaftRequest, keys KeyView) (o Decision) {
	s := subjectOf(r)
	o.Accepted = Yes
	switch s.kind {
	case nothing:
	case lease:
		o.Accepted = a.applyLease(r, s)
	case noSpaceAlarm, corruptAlarm:
		a.follows[s] = AnswerOf(r.GetAlarm().GetAction() == pb.AlarmRequest_ACTIVATE)
	case compaction:
		o.Accepted = a.applyCompaction(r.GetCompaction().GetRevision(), keys)
	default:
		return a.applyAuth(r, s)
	}
	now, followed := a.follows[s]
	if followed && a.isLastChange(s) && now == AnswerOf(!a.stored.has[s]) {
		o.Lacking = s.String()
	}
	return o
}

func (a *Applier) applyLease(r *pb.InternalRaftRequest, s subject) (accepted Answer) {
	before, grant := a.exists(s), r.GetLeaseGrant()
	if grant == nil {
		accepted = min(a.passes(corruptAlarm), a.permitsRevoking(r.GetHeader()))
		a.follows[s] = min(before, not(accepted))
		return accepted
	}
	isValid := s.id != 0 && grant.GetTTL() <= mostLifetime
	accepted = min(a.passes(corruptAlarm), a.passes(noSpaceAlarm), AnswerOf(isValid))
	a.follows[s] = max(before, accepted)
	return min(accepted, not(before))
}

func (a *Applier) applyCompaction(revision int64, keys KeyView) (accepted Answer) {
	least, most := keys.Revision()
	accepted = min(a.passes(corruptAlarm), atMost(revision, least, most))
	if accepted == Yes {
		a.leastCompacted = max(a.leastCompacted, revision)
	}
	if accepted != No && a.index > a.stored.Index {
		a.mostCompacted = max(a.mostCompacted, revision)
	}
	return accepted
}

type subjectKind int8

const (
	nothing subjectKind = iota
	lease
	noSpaceAlarm
	corruptAlarm
	compaction
	authSwitch
	user
	role
	roleList // deleting a role also takes it from every user
)

// A subject is something beside the keys that a request can change.
type subject struct {
	kind subjectKind
	id   int64  // of a lease, or of an alarm's member
	name string // of a user or a role
}

func (s subject) String() string {
	switch s.kind {
	case lease:
		return fmt.Sprintf("lease %x", uint64(s.id))
	case user:
		return fmt.Sprintf("user %.128q", s.name)
	case role:
		return fmt.Sprintf("role %.128q", s.name)
	}
	return "an alarm"
}

func alarmOf(t pb.AlarmType, member uint64) subject {
	switch t {
	case pb.AlarmType_NOSPACE:
		return subject{kind: noSpaceAlarm, id: int64(member)}
	case pb.AlarmType_CORRUPT:
		return subject{kind: corruptAlarm, id: int64(member)}
	}
	return subject{}
}

func subjectOf(r *pb.InternalRaftRequest) subject {
	switch action := r.GetAlarm().GetAction(); {
	case r.GetLeaseGrant() != nil:
		return subject{kind: lease, id: r.GetLeaseGrant().GetID()}
	case r.GetLeaseRevoke() != nil:
		return subject{kind: lease, id: r.GetLeaseRevoke().GetID()}
	case action == pb.AlarmRequest_ACTIVATE, action == pb.AlarmRequest_DEACTIVATE:
		return alarmOf(r.GetAlarm().GetAlarm(), r.GetAlarm().GetMemberID())
	case r.GetCompaction() != nil:
		return subject{kind: compaction}
	}
	return authSubjectOf(r)
}

// An ApplierSurvey is the first reading of a log.
type ApplierSurvey struct {
	// AuthChanged is the index of the last request to change users, roles or authentication.
	AuthChanged uint64
	// Authenticated means that authentication may have been on.
	Authenticated bool

	tokens    tokenSurvey
	changes   []settingChange
	revisions []uint64 // the indexes of the requests that raise the revision of authentication
}

type settingChange struct {
	index   uint64
	subject subject
}

// Add takes every entry, in order.
func (log *ApplierSurvey) Add(index uint64, r *pb.InternalRaftRequest) {
	log.tokens.add(r)
	s := subjectOf(r)
	if s.kind != nothing {
		log.changes = append(log.changes, settingChange{index, s})
	}
	if r.GetAuthRoleDelete() != nil {
		log.changes = append(log.changes, settingChange{index, subject{kind: roleList}})
	}
	if s.kind == authSwitch || r.GetAuthenticate() != nil {
		log.Authenticated = true
	}
	if s.kind == authSwitch || s.kind == user || s.kind == role {
		log.AuthChanged = index
		if r.GetAuthEnable() == nil {
			log.revisions = append(log.revisions, index)
		}
	}
}

// A settingPeriod lies between the last change that the database includes, and the first that it does not.
type settingPeriod struct{ after, until uint64 }

func (log *ApplierSurvey) periods(stored ApplierSettings) map[subject]settingPeriod {
	all := map[subject]settingPeriod{}
	for _, c := range log.changes {
		p, found := all[c.subject]
		if !found {
			p.until = math.MaxUint64
		}
		switch {
		case c.index <= stored.Index:
			p.after = c.index
		case stored.Lags:
			p.until = 0
		default:
			p.until = min(p.until, c.index)
		}
		all[c.subject] = p
	}
	return all
}
