package probe

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/internal/fail"
)

var errLearnerLogin = fail.Hint(errors.New("it is a learner, and only a voter can check a password"),
	"add a voter to --endpoints")

// isLearnerRefusal compares the text, since the error's code differs between versions.
func isLearnerRefusal(err error) bool {
	return err != nil &&
		strings.Contains(err.Error(), rpctypes.ErrorDesc(rpctypes.ErrGRPCNotSupportedForLearner))
}

// canNameMembers is false for a learner, which answers only for itself.
func (s *asked) canNameMembers() bool { return (s.Err == nil && !s.Learner) || s.AuthRefused }

// balancerTries makes it unlikely that a balancer of two members picks the same one each time.
const balancerTries = 12

// lookPastLearners connects again to a given endpoint that has led to a learner, if no voter has answered. A
// Service of Kubernetes leads each connection to any member.
func (l *looker) lookPastLearners(ctx context.Context) {
	isLearner := func(s *asked) bool { return s.Learner || errors.Is(s.Err, errLearnerLogin) }
	i := slices.IndexFunc(l.all, isLearner)
	if i < 0 || l.options.GivenOnly || slices.ContainsFunc(l.all, (*asked).canNameMembers) {
		return
	}
	for range balancerTries {
		again := &asked{looker: l, e: l.all[i].e}
		again.interview(ctx)
		if again.conn != nil {
			_ = again.conn.Close() // its answer is all that was wanted
		}
		for _, m := range again.Members {
			for _, u := range m.Reached() {
				l.discover(ctx, u, m.ID)
			}
		}
		if again.canNameMembers() || (again.Err != nil && !errors.Is(again.Err, errLearnerLogin)) {
			break
		}
	}
	l.collect(ctx)
}

// askLearners repeats the request at learners that want a user. They accept no login, but a voter's token.
func (l *looker) askLearners(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, l.access.Bound())
	defer cancel()
	var wg sync.WaitGroup
	token := sync.OnceValue(func() string { return l.voterToken(ctx) })
	for _, s := range l.all {
		if !errors.Is(s.Err, errLearnerLogin) || token() == "" {
			continue
		}
		s.token = token()
		wg.Go(func() {
			err := s.readStatus(ctx)
			switch s.Err = err; {
			case errors.Is(err, rpctypes.ErrInvalidAuthToken):
				s.Err = errors.New("it is a learner, and has not received the login yet")
			case IsRefused(err):
				s.noteRefusal(ctx, err)
			}
			if s.Quota == 0 && s.Metrics != nil {
				s.Quota = s.Metrics.Quota
			}
		})
	}
	wg.Wait()
}

// voterToken returns the token of the first voter that accepts the user; "" if none does.
func (l *looker) voterToken(ctx context.Context) string {
	for _, s := range l.all {
		if s.Err != nil || !s.Quorum {
			continue
		}
		if s.login.Do(func() { s.token, s.tokenErr = s.authenticate(ctx) }); s.token != "" {
			return s.token
		}
	}
	return ""
}
