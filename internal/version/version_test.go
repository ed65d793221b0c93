package version

import (
	"runtime/debug"
	"testing"
)

func TestStamp(t *testing.T) {
	const commit, full = "0123456789ab", "0123456789abcdef0123456789abcdef01234567"
	unset, linked := Info{Version: "devel", Commit: "unknown"}, Info{Version: "v2.0.0", Commit: "fed"}
	for _, c := range []struct {
		before                     Info
		module, revision, modified string
		want                       Info
	}{
		{unset, "(devel)", "", "", unset},
		{unset, "(devel)", full, "false", Info{Version: "01234567", Commit: commit}},
		{unset, "v0.0.0-20260101000000-" + commit, full, "false", Info{Version: "01234567", Commit: commit}},
		{unset, "v1.2.3+dirty", full, "true", Info{Version: "v1.2.3-dirty", Commit: commit}},
		{unset, "v1.2.3", "", "", Info{Version: "v1.2.3", Commit: "unknown"}},
		{linked, "v1.2.3+dirty", full, "true", linked},
	} {
		got := c.before.withStamp(&debug.BuildInfo{
			Main: debug.Module{Version: c.module},
			Settings: []debug.BuildSetting{
				{Key: "vcs.revision", Value: c.revision}, {Key: "vcs.modified", Value: c.modified},
			},
		})
		if got != c.want {
			t.Errorf("%s at %q: got %v, want %v", c.module, c.revision, got, c.want)
		}
	}
}
