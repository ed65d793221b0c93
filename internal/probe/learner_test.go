package probe

import (
	"errors"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

// TestLearnerWithPassword is a regression test: a learner accepts no login, and so it counted as dead.
func TestLearnerWithPassword(t *testing.T) {
	t.Parallel()
	for _, version := range lab.SoakVersions() {
		c := start(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true, ExtraArgs: []string{"--bcrypt-cost=4"}})
		learner := c.AddLearner(t)
		lab.EnableAuth(t, c.ClientOf(t, 0))
		a := Access{Endpoints: []string{c.Endpoint(learner)}, Username: "root", Password: lab.RootPassword}
		lab.Eventually(t, 20*time.Second, "the learner alone asks for a voter", func() error {
			if v := look(t, time.Minute, a, Options{}); !errors.Is(v.Answers[0].Err, errLearnerLogin) {
				return errors.New(text(v))
			}
			return nil
		})
		a.Endpoints = []string{c.Endpoint(0)}
		lab.Eventually(t, 20*time.Second, "the learner answers", func() error {
			v := look(t, time.Minute, a, Options{})
			if all := v.Answering(); len(all) != 2 || !all[1].Learner || all[1].After.Applied == 0 {
				return errors.New(text(v))
			}
			return nil
		})
	}
}
