package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"

	"etcd-steward/internal/fail"
)

// Bounds of what is kept of an answer: any server may answer, and all answers are compared with each other.
// etcd says far less.
const (
	maxMembers = 64
	maxURLs    = 16   // of each kind, of one member
	maxErrors  = 64   // with alarms
	maxText    = 1024 // bytes of an error or a URL
	maxName    = 256  // bytes of a name or a version
)

func truncate(s string, limit int) string { return s[:min(len(s), limit)] }

func truncateAll(all []string, n int) (out []string) {
	for _, s := range all[:min(len(all), n)] {
		out = append(out, truncate(s, maxText))
	}
	return out
}

// asked is an endpoint that is being asked. Its connection stays open for the hashes.
type asked struct {
	Answer
	looker *looker
	e      Endpoint
	conn   *grpc.ClientConn

	metricsAt Endpoint // the listener that has served Metrics

	newest int64 // revision that it is known to have

	login    sync.Once
	token    string
	tokenErr error
}

// interview finds out everything but the hash, in three ways at once: gRPC; a handshake by hand, which shows
// certificates and the reason of a failure; and HTTP.
func (s *asked) interview(ctx context.Context) {
	a, whole := s.looker.access, ctx
	ctx, cancel := context.WithTimeout(ctx, a.Bound())
	defer cancel()
	var err, cause error
	if s.conn, err = a.Dial(s.e); err != nil {
		s.Err = err
		return
	}
	var web web
	var wg sync.WaitGroup
	wg.Go(func() { s.Certificates, cause = a.Handshake(ctx, s.e) })
	wg.Go(func() { web = readWeb(ctx, a, s.e, s.looker.options.Metrics) })
	if err = s.readStatus(ctx); err == nil && !s.Learner { // a learner answers nothing else
		s.readCluster(ctx)
	}
	wg.Wait()
	s.addWeb(web)
	switch {
	case err == nil && s.looker.options.Metrics && s.Metrics == nil:
		s.findMetrics(whole)
	case err == nil:
	case errors.Is(err, errLearnerLogin):
		s.Err = err
	case IsRefused(err):
		s.noteRefusal(ctx, err)
		s.Err = s.AuthErr
	default:
		s.Hangs = errors.Is(err, context.DeadlineExceeded) && s.conn.GetState() == connectivity.Ready
		// That our own bound has passed is no reason: the silence of the other side is.
		s.Err = a.Explain(context.WithoutCancel(ctx), s.e, err, cause)
	}
}

// readStatus asks for the member's status. It tries without a user first: older versions need none for it,
// and etcd needs a quorum to check a password.
func (s *asked) readStatus(ctx context.Context) error {
	var st *pb.StatusResponse
	var begun time.Time
	if err := s.withUser(ctx, func(ctx context.Context) (err error) {
		begun = time.Now()
		st, err = pb.NewMaintenanceClient(s.conn).Status(ctx, &pb.StatusRequest{})
		return err
	}); err != nil {
		return err
	}
	h := st.GetHeader()
	s.RTT, s.newest = time.Since(begun), h.GetRevision()
	s.ClusterID, s.MemberID, s.Revision = h.GetClusterId(), h.GetMemberId(), h.GetRevision()
	s.Version, s.Leader, s.Learner = truncate(st.GetVersion(), maxName), st.GetLeader(), st.GetIsLearner()
	s.Term, s.Index, s.Applied = st.GetRaftTerm(), st.GetRaftIndex(), st.GetRaftAppliedIndex()
	s.DBSize, s.DBInUse, s.Quota = st.GetDbSize(), st.GetDbSizeInUse(), max(st.GetDbSizeQuota(), 0)
	if d := st.GetDowngradeInfo(); d.GetEnabled() {
		s.Downgrade = truncate(d.GetTargetVersion(), maxName)
	}
	s.Alarms, s.Errors = parseAlarms(truncateAll(st.GetErrors(), maxErrors))
	return nil
}

// readCluster asks for the member list, and whether there is a quorum.
func (s *asked) readCluster(ctx context.Context) {
	var wg sync.WaitGroup
	reading := WithToken(ctx, s.token)
	wg.Go(func() {
		err := s.withUser(ctx, func(ctx context.Context) error {
			// Not linearizable: it must work without a quorum too.
			list, err := pb.NewClusterClient(s.conn).MemberList(ctx,
				&pb.MemberListRequest{Linearizable: false})
			all := list.GetMembers()
			if len(all) > 0 && all[0].GetID() == 0 && len(all[0].GetPeerURLs()) == 0 {
				s.Proxy = true
				return err
			}
			for _, m := range all[:min(len(all), maxMembers)] {
				s.Members = append(s.Members, Member{
					ID: m.GetID(), Name: truncate(m.GetName(), maxName), Learner: m.GetIsLearner(),
					PeerURLs:   truncateAll(m.GetPeerURLs(), maxURLs),
					ClientURLs: truncateAll(m.GetClientURLs(), maxURLs),
				})
			}
			return err
		})
		s.noteRefusal(ctx, err)
	})
	if s.Leader != 0 { // without a leader, the read would only wait for one
		wg.Go(func() {
			_, err := pb.NewKVClient(s.conn).Range(reading,
				&pb.RangeRequest{Key: []byte("etcd-steward/quorum"), CountOnly: true})
			// A refusal to read this key has been agreed with a quorum, too.
			err = TranslateError(err)
			s.Quorum = err == nil || NeedsUser(err) || errors.Is(err, rpctypes.ErrCorrupt)
		})
	}
	wg.Wait()
}

// isSame reports whether an answer is of the member that answered first. Behind a load balancer it need not
// be, and what two members say must not pass for what one says.
func (s *asked) isSame(h *pb.ResponseHeader) bool {
	return h.GetMemberId() == s.MemberID && h.GetClusterId() == s.ClusterID
}

// repeatWithin bounds the second status request: a member that answered the first has no reason to be slow.
const repeatWithin = time.Second

// repeatStatus asks for the status a second time.
func (s *asked) repeatStatus(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(repeatWithin, s.looker.access.Bound()))
	defer cancel()
	if st, err := pb.NewMaintenanceClient(s.conn).Status(WithToken(ctx, s.token),
		&pb.StatusRequest{}); err == nil && s.isSame(st.GetHeader()) {
		s.After = Again{
			Revision: st.GetHeader().GetRevision(), Index: st.GetRaftIndex(),
			Applied: st.GetRaftAppliedIndex(), Term: st.GetRaftTerm(), Leader: st.GetLeader(),
		}
		s.newest = max(s.newest, s.After.Revision)
	}
}

// withUser calls f without a user and, if the member wants one, again after a login.
func (s *asked) withUser(ctx context.Context, f func(ctx context.Context) error) error {
	err := TranslateError(f(WithToken(ctx, s.token)))
	if !NeedsUser(err) || s.token != "" {
		return err
	}
	s.login.Do(func() { s.token, s.tokenErr = s.authenticate(ctx) })
	if s.tokenErr != nil || s.token == "" {
		return cmp.Or(s.tokenErr, err)
	}
	return TranslateError(f(WithToken(ctx, s.token)))
}

// authenticate logs in, if there is a user and a connection that does not expose the password.
func (s *asked) authenticate(ctx context.Context) (string, error) {
	if s.looker.secure && !s.e.Secure {
		return "", rpctypes.ErrUserEmpty
	}
	token, err := s.looker.access.Token(ctx, s.conn)
	if isLearnerRefusal(err) {
		return "", errLearnerLogin
	}
	// Without a quorum, a member is silent for seven seconds, then says that the request timed out, or that
	// there is no leader.
	var etcd rpctypes.EtcdError
	if errors.Is(err, context.DeadlineExceeded) || errors.As(err, &etcd) && etcd.Code() == codes.Unavailable {
		err = errNoLogin
	}
	return token, err
}

// errNoLogin is an ErrUserEmpty: the member answers, but not to this user.
var errNoLogin = fmt.Errorf("%w: no answer to the login", rpctypes.ErrUserEmpty)

// ErrLoginQuorum is the AuthErr of a member that has not judged the user at all.
var ErrLoginQuorum = errors.New("etcd needs a quorum to check a password")

// noteRefusal notes that a request was refused for want of rights. Other errors show as missing answers.
func (s *asked) noteRefusal(ctx context.Context, err error) {
	switch {
	case errors.Is(err, errNoLogin):
		s.AuthErr = fail.Hint(fmt.Errorf("cannot log in as %s: %w", s.looker.access.Username, ErrLoginQuorum),
			"use a client certificate whose common name is a user with the role root: it needs no quorum")
	case IsRefused(err):
		s.AuthErr = s.looker.access.Explain(ctx, s.e, err, nil)
	default:
		return
	}
	s.AuthRefused = true
}

// Alarm is an alarm that is raised.
type Alarm struct {
	Member uint64 // 0: unknown
	Kind   string // NOSPACE, CORRUPT
}

// alarmText matches an alarm among a status's errors, as etcd prints it (server, v3rpc/maintenance.go).
// Asking for the alarms themselves takes a quorum, and an entry in every member's log.
var alarmText = regexp.MustCompile(`memberID:\s*(\d+)\s+alarm:\s*(\w+)|^\s*alarm:\s*(\w+)`)

// parseAlarms separates the alarms among a status's errors from the other errors.
func parseAlarms(lines []string) (alarms []Alarm, others []string) {
	for _, line := range lines {
		m := alarmText.FindStringSubmatch(line)
		if m == nil {
			others = append(others, line)
			continue
		}
		id, _ := strconv.ParseUint(m[1], 10, 64) // empty: 0, which etcd does not print
		alarms = append(alarms, Alarm{id, m[2] + m[3]})
	}
	return alarms, others
}
