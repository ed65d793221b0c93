package daemon

import (
	"testing"
	"time"

	"etcd-steward/backup/repo/marks"
)

// TestPauseReplayed checks that a signed pause does not hold again when it is put back after its end.
func TestPauseReplayed(t *testing.T) {
	now := time.Now()
	begun := marks.Pause{At: now.Add(-time.Minute), Until: now.Add(time.Hour)}
	ended := marks.Pause{At: now, Until: now}
	future := marks.Pause{At: now.Add(48 * time.Hour), Until: now.Add(49 * time.Hour)}
	for name, c := range map[string]struct {
		read  []marks.Pause
		holds bool
	}{
		"begun":                  {[]marks.Pause{{}, begun, begun}, true},
		"ended":                  {[]marks.Pause{begun, ended}, false},
		"replayed after its end": {[]marks.Pause{begun, ended, begun}, false},
		"deleted":                {[]marks.Pause{begun, {}}, false},
		"from a wrong clock":     {[]marks.Pause{future}, false},
		"after a wrong clock":    {[]marks.Pause{future, begun}, true},
	} {
		var s pauseState
		for _, p := range c.read {
			s.update(p, now, now)
		}
		if got := s.current(now).Holds(now); got != c.holds || s.current(begun.Until).Holds(now) {
			t.Errorf("%s: holds %t, want %t and never after its end", name, got, c.holds)
		}
	}
}

// TestPauseOutlastsSlowReader lets a listing from before a pause end after a job has read that pause.
func TestPauseOutlastsSlowReader(t *testing.T) {
	now := time.Now()
	var s pauseState
	s.update(marks.Pause{At: now, Until: now.Add(time.Hour)}, now, now)
	if news := s.update(marks.Pause{}, now.Add(-time.Second), now); news || !s.current(now).Holds(now) {
		t.Error("an answer from before the pause has ended it")
	}
}
