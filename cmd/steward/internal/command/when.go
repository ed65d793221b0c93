package command

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
)

// WhenHint lists the forms of a time.
const WhenHint = `"2006-01-02 15:04:05Z" as in tables, "2006-01-02 15:04" or 15:04 in local time, -15m, "10 minutes ago"`

// ParseWhen reads a time that a flag or an argument has. Any error is one of usage.
func ParseWhen(text string, now time.Time) (time.Time, error) {
	at, err := input.ParseTime(text, now)
	if err != nil {
		return time.Time{}, fail.New(fail.Usage, fmt.Errorf("time %.200q: %w", text, err), WhenHint)
	}
	return at, nil
}

// Seconds is the value of a flag that takes a duration. A number without a unit is in seconds.
type Seconds time.Duration

// Set implements flag.Value.
func (d *Seconds) Set(text string) error {
	if n, err := strconv.ParseFloat(text, 64); err == nil && n >= 0 && n < 1e9 {
		*d = Seconds(n * float64(time.Second))
		return nil
	}
	if rest, negative := strings.CutPrefix(text, "-"); negative && rest != "" {
		return fmt.Errorf("%q is negative", text)
	}
	parsed, err := input.ParseDuration(text)
	*d = Seconds(parsed)
	return err
}

// String implements flag.Value.
func (d *Seconds) String() string { return time.Duration(*d).String() }
