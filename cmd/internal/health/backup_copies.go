package health

import (
	"fmt"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Copy is what is known of a further store, compared with the first one.
type Copy struct {
	Name, Store string
	Err         error // why it cannot be compared; the fields below are empty then
	// Break says why the first store does not continue the history in the copy; "" if nothing says so.
	Break string
	// At least Waiting backups and segments await copying, the oldest one since Since.
	Waiting int
	Since   time.Time
	Limit   time.Duration // how long it can wait
}

// judgeCopies judges the further stores. Only a break is critical: otherwise the first store has the backups.
func judgeCopies(j *judge) {
	for _, c := range j.Copies {
		switch lag := j.Now.Sub(c.Since); {
		case c.Break != "":
			j.add(Critical, HistoryBreak, 0, draft{
				Text: "the first store does not continue copy " + c.Name + ": data may be lost", Evidence: c.Break,
				Next: hint.F("to get the earlier data back: {steward restore plan --store %s}; to accept the new history: {steward backup create --adopt}",
					c.Name),
			})
		case fail.ExitCode(c.Err) == fail.Unsafe:
			j.add(Warning, "copy-store", 0, draft{
				Text: "copy " + c.Name + " receives no backups", Evidence: c.Err.Error(),
				Next: fail.AdviceOf(c.Err).Or(hint.F("{steward backup copy --to %s}", c.Name)),
			})
		case c.Err != nil:
			j.add(Warning, "copy-store", 0, draft{
				Text: "copy " + c.Name + " cannot be checked", Evidence: c.Err.Error(),
				Next: hint.F("{steward backup list --store %s}", c.Name),
			})
		case c.Waiting > 0 && lag > c.Limit:
			j.add(Warning, "copy-lag", 0, draft{
				Text: fmt.Sprintf("copy %s is %s behind", c.Name, span(lag)),
				Evidence: fmt.Sprintf("backups and segments missing from %s: %d or more; at most %s is expected",
					c.Store, c.Waiting, span(c.Limit)),
				Next: hint.F("{steward backup copy --to %s}", c.Name),
			})
		}
	}
}
