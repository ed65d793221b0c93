package change

import "time"

// Pace is how long to wait for things.
type Pace struct {
	Poll       time.Duration // between two surveys
	Hold       time.Duration // a learner has caught up for this long
	NoProgress time.Duration // after which a learner is evicted
	Promote    time.Duration // to retry a promotion
	Retry      time.Duration // to retry a removal
	Add        time.Duration // to retry an addition, as etcd wants members connected for 5 s
	Dead       time.Duration // a member has been unreachable for this long
	Watch      time.Duration // and is watched for this long in any case
	Calm       time.Duration // a leader elected since the plan was made has led for this long
	Settle     time.Duration // a new leader has led for this long
	Start      time.Duration // to wait for a start
}

var normalPace = Pace{
	Poll: time.Second, Hold: 10 * time.Second, NoProgress: 5 * time.Minute, Promote: 10 * time.Minute,
	Retry: 5 * time.Minute, Add: 30 * time.Second, Dead: time.Minute, Watch: 10 * time.Second,
	Calm: time.Minute, Settle: 5 * time.Second, Start: 2 * time.Minute,
}
