package copies

import "time"

// Lag is what awaits copying.
type Lag struct {
	// Waiting counts the backups and segments.
	Waiting int
	// Since is when the first store received the oldest of them; zero if there is none.
	Since time.Time
}

// At returns how long the oldest object has waited at a time.
func (l Lag) At(now time.Time) time.Duration {
	if l.Waiting == 0 {
		return 0
	}
	return max(0, now.Sub(l.Since))
}
