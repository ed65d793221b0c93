package salvage

import (
	"bytes"
	"encoding/base64"
	"math"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// rootName is the user and the role that have every right. While authentication is on, that user has that
// role.
const rootName = "root"

func (a *Applier) authIsOff() Answer {
	s := subject{kind: authSwitch}
	switch {
	case !a.auth.wasUsed:
		return Yes
	case a.isAsStored(s):
		return AnswerOf(!a.stored.has[s])
	}
	return Maybe
}

// isRoot answers whether a request's user has the role root.
func (a *Applier) isRoot(h *pb.RequestHeader) Answer {
	name := h.GetUsername()
	switch {
	case name == rootName:
		return Yes
	case !a.isAsStored(subject{kind: user, name: name}), !a.isAsStored(subject{kind: roleList}):
		return Maybe
	}
	return AnswerOf(slices.Contains(a.stored.users[name].GetRoles(), rootName))
}

// permitsRevoking is never No: that depends on all keys of the lease, and on etcd's version.
func (a *Applier) permitsRevoking(h *pb.RequestHeader) Answer {
	return max(a.authIsOff(), min(a.auth.isCurrent(h), a.isRoot(h)), Maybe)
}

func (a *Applier) permits(h *pb.RequestHeader, t *pb.TxnRequest) Answer {
	off := a.authIsOff()
	if off == Yes {
		return Yes
	}
	has := a.isRoot(h)
	if has == No {
		has = a.rolesPermit(h.GetUsername(), t)
	}
	// Before 3.6, raising an alarm suspends the check.
	suspended := min(not(a.passes(noSpaceAlarm)), Maybe)
	return max(off, suspended, min(a.auth.isCurrent(h), has))
}

func (a *Applier) rolesPermit(name string, t *pb.TxnRequest) Answer {
	var all rights
	for _, name := range a.stored.users[name].GetRoles() {
		if !a.isAsStored(subject{kind: role, name: name}) {
			return Maybe
		}
		all = append(all, a.stored.roles[name].GetKeyPermission()...)
	}
	return all.permit(t)
}

type rights []*authpb.Permission

// permit checks both branches, as etcd does. Older versions skip nested transactions and previous values.
func (all rights) permit(t *pb.TxnRequest) Answer {
	may := Yes
	for _, c := range t.GetCompare() {
		may = min(may, all.cover(authpb.Permission_READ, c.GetKey(), c.GetRangeEnd()))
	}
	for _, op := range slices.Concat(t.GetSuccess(), t.GetFailure()) {
		switch get, put, del := op.GetRequestRange(), op.GetRequestPut(), op.GetRequestDeleteRange(); {
		case get != nil:
			may = min(may, all.cover(authpb.Permission_READ, get.GetKey(), get.GetRangeEnd()))
		case put != nil:
			may = min(may, all.coverWrite(put.GetKey(), nil, put.GetPrevKv()))
			if put.GetLease() != 0 { // it takes the right to all keys of the lease
				may = min(may, Maybe)
			}
		case del != nil:
			may = min(may, all.coverWrite(del.GetKey(), del.GetRangeEnd(), del.GetPrevKv()))
		default:
			may = min(may, max(all.permit(op.GetRequestTxn()), Maybe))
		}
	}
	return may
}

func (all rights) coverWrite(first, end []byte, readsPrevious bool) Answer {
	may := all.cover(authpb.Permission_WRITE, first, end)
	if readsPrevious {
		may = min(may, max(all.cover(authpb.Permission_READ, first, end), Maybe))
	}
	return may
}

// cover is Maybe for a range that only several permissions together can cover.
func (all rights) cover(need authpb.Permission_Type, first, end []byte) Answer {
	if len(end) > 0 && !InRange(first, first, end) {
		return Maybe
	}
	may := No
	for _, p := range all {
		limit := p.GetRangeEnd()
		switch {
		case p.GetPermType() != need && p.GetPermType() != authpb.Permission_READWRITE:
		case len(p.GetKey()) == 0: // only older versions accept that
			may = Maybe
		case !InRange(first, p.GetKey(), limit):
		case len(end) == 0, isEndless(limit), !isEndless(end) && bytes.Compare(end, limit) <= 0:
			return Yes
		default:
			may = Maybe
		}
	}
	return may
}

func authSubjectOf(r *pb.InternalRaftRequest) subject {
	// A request has one of these fields, and etcd refuses an empty name.
	userName := r.GetAuthUserAdd().GetName() + r.GetAuthUserDelete().GetName() +
		r.GetAuthUserChangePassword().GetName() + r.GetAuthUserGrantRole().GetUser() +
		r.GetAuthUserRevokeRole().GetName()
	roleName := r.GetAuthRoleAdd().GetName() + r.GetAuthRoleDelete().GetRole() +
		r.GetAuthRoleGrantPermission().GetName() + r.GetAuthRoleRevokePermission().GetRole()
	switch {
	case userName != "":
		return subject{kind: user, name: userName}
	case roleName != "":
		return subject{kind: role, name: roleName}
	case r.GetAuthEnable() != nil, r.GetAuthDisable() != nil:
		return subject{kind: authSwitch}
	}
	return subject{}
}

// applyAuth applies a change of users, roles or authentication.
func (a *Applier) applyAuth(r *pb.InternalRaftRequest, s subject) (o Decision) {
	o.Accepted = Maybe
	if r.GetAuthEnable() == nil {
		a.auth.noteChange(a.index <= a.stored.Index)
	}
	isAdmin := max(a.authIsOff(), a.isRoot(r.GetHeader())) == Yes
	if !isAdmin || s.name == rootName || !a.isLastChange(s) {
		return o
	}
	if s.kind == user && a.userLacks(r, a.stored.users[s.name]) ||
		s.kind == role && roleLacks(r, a.stored.roles[s.name]) {
		o.Lacking = s.String()
	}
	return o
}

// mostPassword is bcrypt's limit.
const mostPassword = 72

// userLacks reports whether a user, which is nil if there is none, cannot be what a request has left.
func (a *Applier) userLacks(r *pb.InternalRaftRequest, u *authpb.User) bool {
	switch {
	case r.GetAuthUserAdd() != nil:
		return u == nil && len(r.GetAuthUserAdd().GetPassword()) <= mostPassword
	case u == nil:
		return false
	case r.GetAuthUserDelete() != nil:
		return true
	case r.GetAuthUserRevokeRole() != nil:
		return slices.Contains(u.GetRoles(), r.GetAuthUserRevokeRole().GetRole())
	case r.GetAuthUserGrantRole() != nil:
		name := r.GetAuthUserGrantRole().GetRole()
		existed := a.stored.roles[name] != nil && a.isAsStored(subject{kind: role, name: name})
		return existed && !slices.Contains(u.GetRoles(), name)
	}
	change := r.GetAuthUserChangePassword()
	hash, err := base64.StdEncoding.DecodeString(change.GetHashedPassword())
	isHashed := err == nil && len(hash) > 0 && change.GetPassword() == ""
	return isHashed && len(u.GetPassword()) > 0 && !bytes.Equal(hash, u.GetPassword())
}

// roleLacks is userLacks for a role.
func roleLacks(r *pb.InternalRaftRequest, stored *authpb.Role) bool {
	has := func(first, end []byte) bool {
		return slices.ContainsFunc(stored.GetKeyPermission(), func(p *authpb.Permission) bool {
			return bytes.Equal(p.GetKey(), first) && bytes.Equal(p.GetRangeEnd(), end)
		})
	}
	switch {
	case stored == nil:
		return r.GetAuthRoleAdd() != nil
	case r.GetAuthRoleRevokePermission() != nil:
		return has(r.GetAuthRoleRevokePermission().GetKey(), r.GetAuthRoleRevokePermission().GetRangeEnd())
	case r.GetAuthRoleGrantPermission() != nil:
		p := r.GetAuthRoleGrantPermission().GetPerm()
		isValid := len(p.GetKey()) > 0 && InRange(p.GetKey(), p.GetKey(), p.GetRangeEnd())
		return isValid && !has(p.GetKey(), p.GetRangeEnd())
	}
	return r.GetAuthRoleDelete() != nil
}

// A tokenSurvey finds out whether tokens follow the revision of authentication. Simple tokens and
// certificates do. A JWT keeps the revision of its login, and is refused after the next change of any user.
type tokenSurvey struct {
	follow bool
	// newest has each user's highest revision. It is the largest number after a login.
	newest map[string]uint64
}

func (s *tokenSurvey) add(r *pb.InternalRaftRequest) {
	if s.newest == nil {
		s.newest = map[string]uint64{}
	}
	name, token := r.GetHeader().GetUsername(), r.GetHeader().GetAuthRevision()
	switch before := s.newest[name]; {
	case r.GetAuthenticate() != nil:
		s.newest[r.GetAuthenticate().GetName()] = math.MaxUint64
	case token == 0:
	default:
		s.follow = s.follow || 0 < before && before < token
		s.newest[name] = max(before, token)
	}
}

// authState bounds the revision of authentication.
type authState struct {
	least, most uint64
	// stored is the database's revision, and ahead counts the coming changes that it may include.
	stored, ahead uint64
	ceiling       uint64
	// anchored means that most is a bound, because some token so far was current. An Applier's one
	// assumption is that a user's first request after a login has the token of that login.
	anchored bool
	logins   map[string]bool // since the last change
	// wasUsed means that the database or the log shows authentication.
	wasUsed bool
}

func newAuthState(stored ApplierSettings, log *ApplierSurvey) authState {
	s := authState{
		ceiling: math.MaxInt64, anchored: log.tokens.follow, logins: map[string]bool{},
		wasUsed: log.Authenticated || stored.has[subject{kind: authSwitch}],
	}
	if !stored.knows(authSwitch) {
		return s
	}
	s.stored = stored.authRevision
	s.ceiling = stored.authRevision
	for _, index := range log.revisions {
		if index <= stored.Index || stored.Lags {
			s.ahead++
		}
	}
	return s
}

func (s *authState) noteToken(r *pb.InternalRaftRequest) {
	h := r.GetHeader()
	s.least = s.stored - min(s.stored, s.ahead)
	s.most = min(max(s.most, s.least, h.GetAuthRevision()), s.ceiling)
	if r.GetAuthenticate() != nil {
		s.logins[r.GetAuthenticate().GetName()] = true
	} else if s.logins[h.GetUsername()] {
		s.anchored = true
	}
}

// noteChange counts a request that raises the revision, unless it fails.
func (s *authState) noteChange(isStored bool) {
	clear(s.logins)
	s.most++
	s.ahead -= min(s.ahead, 1)
	if !isStored {
		s.ceiling++
	}
}

func (s *authState) isCurrent(h *pb.RequestHeader) Answer {
	switch token := h.GetAuthRevision(); {
	case token == 0, token < s.least:
		return No
	case token >= s.ceiling, s.anchored && token >= s.most:
		return Yes
	}
	return Maybe
}
