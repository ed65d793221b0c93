package setup

import (
	"testing"
	"time"

	"etcd-steward/backup/repo/retention"
	"etcd-steward/cmd/internal/config"
)

func TestJoinRetention(t *testing.T) {
	const day = 24 * time.Hour
	first := Retention{retention.Policy{Last: 1, Daily: 90, Within: 36 * time.Hour}, "Asia/Kolkata"}
	longer := retention.Policy{
		Last: 4, Hourly: 24, Daily: 90, Weekly: 4, Monthly: 12, Within: 36 * time.Hour, AnyMoment: 3 * day,
	}
	own := retention.Policy{Last: 4, Hourly: 24, Daily: 30, Weekly: 4, Monthly: 12, AnyMoment: 3 * day}
	const written = "clusters: [{retention: {daily: 30}}]"
	for name, c := range map[string]struct {
		before           string
		isNew, isJanitor bool
		want             Retention
	}{
		"a new master":                    {"", true, false, first},
		"an existing master":              {"store: /b", false, false, Retention{longer, "UTC"}},
		"a new janitor":                   {"", true, true, Retention{longer, first.Timezone}},
		"a new master with its own":       {written, true, false, Retention{own, "UTC"}},
		"an existing master with its own": {written, false, false, Retention{own, "UTC"}},
	} {
		before, err := config.ResolveText("before", []byte(c.before))
		must(t, err)
		text, err := editConfig([]byte(c.before), Answers{Cluster: "main", Retention: map[string]Retention{
			"main": JoinRetention(&before.Clusters[0], first, c.isNew, c.isJanitor),
		}})
		must(t, err)
		after, err := config.ResolveText("after", text)
		must(t, err)
		if got := RetentionOf(&after.Clusters[0]); got != c.want {
			t.Errorf("%s: got %v, want %v\n%s", name, got, c.want, text)
		}
	}
}
