package daemon

import (
	"context"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/repotest"
)

// TestPauseReplayed checks that a signed pause does not hold again when it is put back after its end.
func TestPauseReplayed(t *testing.T) {
	now := time.Now()
	begun := coord.Pause{At: now.Add(-time.Minute), Until: now.Add(time.Hour)}
	ended := coord.Pause{At: now, Until: now}
	future := coord.Pause{At: now.Add(48 * time.Hour), Until: now.Add(49 * time.Hour)}
	for name, c := range map[string]struct {
		read  []coord.Pause
		holds bool
	}{
		"begun":                  {[]coord.Pause{{}, begun, begun}, true},
		"ended":                  {[]coord.Pause{begun, ended}, false},
		"replayed after its end": {[]coord.Pause{begun, ended, begun}, false},
		"deleted":                {[]coord.Pause{begun, {}}, false},
		"from a wrong clock":     {[]coord.Pause{future}, false},
		"after a wrong clock":    {[]coord.Pause{future, begun}, true},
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

// overtaken is a store in which something happens just before a listing of the whole repository returns.
type overtaken struct {
	store.Store
	meanwhile func()
}

func (s overtaken) List(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
	return func(yield func(store.Info, error) bool) {
		s.Store.List(ctx, prefix, after)(yield)
		if prefix == "main/" {
			s.meanwhile()
		}
	}
}

// TestPauseOutlastsSlowReader lets a listing from before a pause end after a job has read that pause. A later
// listing without the pause does end it.
func TestPauseOutlastsSlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), slowLog{}.cluster(t)
		st := &overtaken{Store: repotest.StoreOf(t), meanwhile: func() {}}
		c.repo.Repo = forge.Must(repo.Open(ctx, st, "main"))
		putBackup(t, c.repo.Repo, 10, time.Now(), nil)
		st.meanwhile = func() {
			time.Sleep(time.Second)
			p := coord.Pause{Host: "m1", At: time.Now(), Until: time.Now().Add(time.Hour)}
			if err := c.repo.Marks().PutPause(ctx, p); err != nil || !c.readPause(ctx, pauseLimit) {
				t.Errorf("the job has not read the pause: %v", err)
			}
			time.Sleep(time.Second)
		}
		forge.Must(c.observeOnce(ctx))
		if !c.state.pause.current(time.Now()).Holds(time.Now()) {
			t.Error("a listing from before the pause has ended it")
		}

		st.meanwhile = func() {}
		if err := c.repo.Store().Delete(ctx, "coordination/pause.json"); err != nil {
			t.Fatal(err)
		}
		forge.Must(c.observeOnce(ctx))
		if c.state.pause.current(time.Now()).Holds(time.Now()) {
			t.Error("the pause outlasts its deletion")
		}
	})
}
