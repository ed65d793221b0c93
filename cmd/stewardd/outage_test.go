package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/manual"
	"etcd-steward/internal/term"
)

var nothingStored = regexp.MustCompile(`(?i)nothing has been stored since (at least )?(\S+ \S+Z)`)

// TestRevokedKeys checks that health leads with what revoked keys mean, also after a restart of stewardd.
func TestRevokedKeys(t *testing.T) {
	lab.SkipShort(t)
	t.Parallel()
	s := newSite(t, lab.StartS3(t, lab.S3Options{}), fault{})
	s.records = true
	s.startDaemon()
	s.daemon.awaitMetric(time.Minute, "steward_changes_state", is(1), "state=recording")
	began := time.Now()
	s.daemon.awaitMetric(time.Minute, "steward_changes_recorded_revision", is(float64(s.put())))
	s.s3.Kill()
	revoked := time.Now()
	s.s3.Secret = "another-secret"
	s.s3.Restart()
	s.put()

	check := func(isExact bool, until time.Time) {
		t.Helper()
		var screen string
		lab.Eventually(t, time.Minute, "health names the consequence", func() error {
			screen = s.screen(3, "health --timeout 1m")
			if first, _, _ := strings.Cut(screen, "\n"); !nothingStored.MatchString(first) {
				return fmt.Errorf("the first line says nothing of it:\n%s", screen)
			}
			return nil
		})
		if isExact {
			manual.Shows(t, "health-unstored", screen)
		}
		said := nothingStored.FindStringSubmatch(screen)
		if (said[1] == "") != isExact || said[2] < term.Time(began) || said[2] > term.Time(until) {
			t.Errorf("want a time from %s to %s:\n%s", term.Time(began), term.Time(until), screen)
		}
		_, advice, _ := strings.Cut(strings.Join(strings.Fields(screen), " "), "hint: ")
		if !strings.HasPrefix(advice, "nothing has been stored since "+said[1]+said[2]) ||
			!strings.Contains(advice, "correct the access key") || strings.Count(screen, "SignatureDoesNotMatch") != 1 {
			t.Errorf("want the time and the remedy in the hint, and the refusal once:\n%s", screen)
		}
	}
	check(true, revoked)
	s.daemon.Kill()
	s.startDaemon()
	check(false, time.Now().Add(time.Minute))
}
