package memstore

import (
	"context"
	"errors"
	"strings"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/integration/storetest"
)

// A Link carries one message between a client and the bucket, and takes at least the delay. After an error
// the message is lost, and the request fails without another attempt.
type Link func(ctx context.Context, message string, delay time.Duration) error

const (
	backoff = 100 * time.Millisecond
	// slowMax is longer than most callers wait.
	slowMax = 40 * time.Second
)

// failures has the error of each fault that fails an attempt, and whether the request is executed before.
var failures = map[storetest.Fault]struct {
	kind     store.Kind
	executed bool
}{
	storetest.LostAnswer:   {store.Unreachable, true},
	storetest.LateError500: {store.Unavailable, true},
	storetest.CutBody:      {store.Unreachable, true},
	storetest.Refused:      {store.Unreachable, false},
	storetest.Reset:        {store.Unreachable, false},
	storetest.Error500:     {store.Unavailable, false},
	storetest.Error503:     {store.Unavailable, false},
	storetest.Conflict:     {store.Unavailable, false},
	storetest.ClockSkew:    {store.ClockSkew, false},
}

type request struct {
	op, key     string
	conditional bool
}

func (r request) canHave(f storetest.Fault) bool {
	switch f {
	case storetest.Conflict:
		return r.conditional
	case storetest.CutBody:
		return r.op == "get" || r.op == "list"
	}
	return true
}

func (r request) fail(kind store.Kind, cause error) error {
	return &store.Error{Op: r.op, Key: r.key, Kind: kind, Err: cause}
}

// validKey reports whether a key has the form that docs/develop/format.md allows.
func validKey(key string) bool {
	for segment := range strings.SplitSeq(key, "/") {
		if segment == "" || segment[0] == '.' || len(segment) > 255 {
			return false
		}
	}
	odd := func(c rune) bool { return c <= ' ' || c >= 0x7f || c == '\\' }
	return len(key) <= 1024 && !strings.ContainsFunc(key, odd)
}

// cutError is the error of a request whose last answer ended after a share of its body.
type cutError struct{ share float64 }

func (cutError) Error() string { return string(storetest.CutBody) }

// send makes the attempts of a request. execute returns the bucket's refusal, if any.
func (c *client) send(ctx context.Context, r request, execute func() store.Kind) error {
	valid := validKey(r.key) || r.op == "list" && (r.key == "" || validKey(strings.TrimSuffix(r.key, "/")))
	if !valid {
		return r.fail(store.Invalid, errors.New("invalid key"))
	}
	for n := range max(1, c.bucket.o.Attempts) - 1 {
		if again, err := c.attempt(ctx, r, backoff*time.Duration(n), execute); !again {
			return err
		}
	}
	_, err := c.attempt(ctx, r, 0, execute)
	return err
}

func (c *client) attempt(ctx context.Context, r request, pause time.Duration, execute func() store.Kind) (
	again bool, err error,
) {
	if err := c.carry(ctx, r, "", pause); err != nil {
		return false, err
	}
	var fault storetest.Fault
	var random float64
	if !c.direct {
		fault, random = c.bucket.drawFault(r)
	}
	var late time.Duration
	if fault == storetest.Slow { // the request or the answer
		if late = time.Duration(random * float64(slowMax)); late%2 == 0 {
			if err := c.carry(ctx, r, " (slow)", late); err != nil {
				return false, err
			}
			late = 0
		}
	}
	failure, failed := failures[fault]
	if failed && !failure.executed {
		return true, r.fail(failure.kind, errors.New(string(fault)))
	}
	refusal := execute()
	if late > 0 || r.op == "put" || r.op == "delete" { // a client can die between a change and its answer
		if err := c.carry(ctx, r, " (answer)", late); err != nil {
			return false, err
		}
	}
	switch {
	case fault == storetest.CutBody && refusal == "":
		return true, r.fail(failure.kind, cutError{random})
	case failed:
		return true, r.fail(failure.kind, errors.New(string(fault)))
	case refusal != "":
		return false, r.fail(refusal, nil)
	}
	return false, nil
}

func (c *client) carry(ctx context.Context, r request, suffix string, delay time.Duration) (err error) {
	if c.link != nil {
		err = c.link(ctx, r.op+" "+r.key+suffix, delay)
	}
	switch {
	case ctx.Err() != nil:
		return r.fail(store.Interrupted, ctx.Err())
	case err != nil:
		return r.fail(store.Unreachable, err)
	}
	return nil
}
