package status

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// TestLeaderAge checks the time of the last election as this machine's stewardd knows it; 0 if it is unknown.
func TestLeaderAge(t *testing.T) {
	now := time.Now()
	page := func(cluster string, changed time.Duration, term uint64) any {
		v := &View{At: now.Add(-10 * time.Second), Term: term}
		if changed != 0 {
			v.LeaderChanged = now.Add(-changed)
		}
		return Document{Clusters: []Cluster{{Name: "none"}, {Name: cluster, View: v}}}
	}
	// Its own member began a cluster of one, and is stopped. So it knows no other to ask.
	blind := &View{At: now, Term: 2, Answered: now.Add(-5 * time.Minute)}
	for name, x := range map[string]struct {
		page any
		want time.Duration
	}{
		"none seen":            {page("main", 0, 7), 0},
		"20 s ago":             {page("main", 20*time.Second, 7), 20 * time.Second},
		"an hour ago":          {page("main", time.Hour, 7), time.Hour},
		"of another cluster":   {page("other", 20*time.Second, 7), 0},
		"since it looked":      {page("main", time.Hour, 6), 10 * time.Second},
		"the first, since":     {page("main", 0, 6), 10 * time.Second},
		"a moment in 2 min":    {page("main", -2*time.Minute, 7), 0},
		"clocks to the second": {page("main", -time.Second, 7), time.Second},
		"not looked yet":       {Document{Clusters: []Cluster{{Name: "main"}}}, 0},
		"nobody answers it":    {Document{Clusters: []Cluster{{Name: "main", View: blind}}}, 5 * time.Minute},
		"another program":      {"up", 0},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == Path {
				_ = json.NewEncoder(w).Encode(x.page)
			}
		}))
		got := Ask(t.Context(), strings.TrimPrefix(s.URL, "http://")).Cluster("main").LeaderAge(7, now)
		s.Close()
		if d := got - x.want; d < -10*time.Millisecond || d > 10*time.Millisecond {
			t.Errorf("%s: %v, want %v", name, got, x.want)
		}
	}
	stuck := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter,
		r *http.Request,
	) {
		<-r.Context().Done()
	}))
	defer stuck.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if d := Ask(ctx, strings.TrimPrefix(stuck.URL, "http://")); d != nil {
		t.Errorf("from a daemon that does not answer: %v", d)
	}
	for _, listen := range []string{"", "nonsense", "127.0.0.1:1", ":1"} {
		if Ask(t.Context(), listen) != nil {
			t.Errorf("a server responds at %q", listen)
		}
	}
}
