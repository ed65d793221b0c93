package status

import (
	"errors"
	"testing"
	"time"
)

// TestRenewals checks since when a renewal fails: after errors, after a success, and without any result.
func TestRenewals(t *testing.T) {
	d, start := Renewals(t.TempDir()), time.Now()
	hour := func(n time.Duration) time.Time { return start.Add(n * time.Hour) }
	expect := func(now, failing time.Time) {
		t.Helper()
		if j := d.Job("main", start, now); !j.Failing.Equal(failing) || (j.Error == "") != failing.IsZero() {
			t.Errorf("got %+v, want failing since %v", j, failing)
		}
	}
	record := func(at time.Time, failure error) {
		if err := d.Record("main", failure, at); err != nil {
			t.Fatal(err)
		}
	}
	expect(hour(2), time.Time{})
	expect(hour(4), start)
	record(hour(5), errors.New("first"))
	record(hour(6), errors.New("second"))
	expect(hour(6), hour(5))
	record(hour(7), nil)
	expect(hour(9), time.Time{})
	expect(hour(11), hour(7))
}
