package recorder

import (
	"context"
	"log/slog"
	"strings"
	"time"
)

const (
	steady = time.Minute // a session that lasted this long ends a row of failures
	// decisions of the recorder may end this many sessions in a row before it is a problem
	quietTries = 3
	remindEach = 10 * time.Minute
)

// retries paces a recorder's sessions, and logs each problem once.
type retries struct {
	row   int    // sessions in a row that ended early
	about string // the problem that was logged last, without its numbers
	at    time.Time
}

// ended counts a session.
func (r *retries) ended(lasted time.Duration) {
	if lasted > steady {
		r.row = 0
	}
	r.row++
}

// nextPause returns how long to wait before the next session.
func (r *retries) nextPause() time.Duration { return backoff(r.row) }

// log logs a new problem at WARN, and reminds of it every ten minutes.
func (r *retries) log(to *slog.Logger, err error) {
	about := strings.Map(func(c rune) rune {
		if c >= '0' && c <= '9' {
			return -1
		}
		return c
	}, err.Error())
	level := slog.LevelDebug
	if about != r.about || time.Since(r.at) >= remindEach {
		level, r.about, r.at = slog.LevelWarn, about, time.Now()
	}
	to.Log(context.Background(), level, "recording interrupted", "error", err, "retry_in", r.nextPause())
}

// backoff grows from a quarter of a second to ten seconds.
func backoff(failures int) time.Duration {
	return min(10*time.Second, 250*time.Millisecond<<min(failures-1, 6))
}
