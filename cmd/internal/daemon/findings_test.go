package daemon

import (
	"errors"
	"regexp"
	"testing"
	"time"
)

// TestBackupNews checks that the log names each finding about backups once, and its end.
func TestBackupNews(t *testing.T) {
	now, c := time.Now(), newState().cluster("main")
	c.maxAge = time.Hour
	expect := func(pattern string) {
		t.Helper()
		l := &lines{}
		for _, n := range c.takeBackupNews(now) {
			n.logTo(l.logger())
		}
		if !regexp.MustCompile("^" + pattern + "$").MatchString(l.String()) {
			t.Errorf("logged %q, want %q", l.String(), pattern)
		}
	}
	c.storeAnswered(holding{})
	expect("") // the first snapshot is to come
	held := heldSince(now)
	held.backup.Breaks = []string{"the revision went backwards from 4 to 1"}
	c.storeAnswered(held)
	expect(`level=ERROR msg="finding reported" finding=history-break .*from 4 to 1.*steward restore plan.*\n`)
	expect("")
	c.storeFailed(errors.New("unreachable"))
	expect("")
	held.backup.VerifiedOK = false
	c.storeAnswered(held)
	expect(`level=ERROR msg="finding reported" finding=verify-failed .*\n`)
	held.backup.Breaks = nil
	c.storeAnswered(held)
	expect(`level=INFO msg="finding resolved" finding=history-break .*\n`)
}
