package main

import (
	"time"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/app"
	"etcd-steward/membership/change"
)

// hurriedSteward is steward with shorter waits. It exists in the test program only. The limits stay as they
// are, since the machines of tests are busy.
func hurriedSteward() {
	o := app.Defaults()
	o.Pace = session.Pace{
		Members: change.Pace{
			Hold: 2 * time.Second, Dead: 10 * time.Second, Watch: 5 * time.Second, Calm: 10 * time.Second,
			Poll: time.Second, NoProgress: 5 * time.Minute, Promote: 10 * time.Minute, Retry: 5 * time.Minute,
			Add: 30 * time.Second, Settle: 5 * time.Second, Start: 2 * time.Minute,
		},
		Recently: 30 * time.Second, // five marks of a recorder that flushes every second
		Grace:    20 * time.Second, // only for tests in which the old cluster is gone
	}
	start(o)
}
