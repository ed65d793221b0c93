package salvage

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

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
	// anchored means that most is a bound, because some token so far was current. The package's one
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
