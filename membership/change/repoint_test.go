package change

import (
	"strings"
	"testing"

	"etcd-steward/membership"
)

// TestRepointed: which members an API server asks when one goes.
func TestRepointed(t *testing.T) {
	old := membership.Spec{ClientURLs: []string{"https://10.0.0.3:2379"}}
	others := []string{"https://10.0.0.1:2379", "https://10.0.0.2:2379"}
	for name, tc := range map[string]struct {
		urls, instead []string
		own           bool
		want          string
		changed       bool
	}{
		"it is one of three": {
			append([]string{"https://10.0.0.3:2379"}, others...), others,
			false, strings.Join(others, ","), true,
		},
		"it is not named": {others, others, false, strings.Join(others, ","), false},
		"it was the only one": {
			[]string{"https://10.0.0.3:2379"},
			others, false,
			strings.Join(others, ","), true,
		},
		"loopback on its own machine": {
			[]string{"https://127.0.0.1:2379"},
			others, true,
			strings.Join(others, ","), true,
		},
		"loopback elsewhere": {
			[]string{"https://127.0.0.1:2379"},
			others, false,
			"https://127.0.0.1:2379", false,
		},
		"a successor": {
			[]string{"https://10.0.0.1:2379", "https://10.0.0.3:2379"},
			[]string{"https://10.0.0.9:2379"},
			false, "https://10.0.0.1:2379,https://10.0.0.9:2379", true,
		},
		"a successor at the same address": {
			[]string{"https://10.0.0.3:2379"},
			[]string{"https://10.0.0.3:2379"},
			false, "https://10.0.0.3:2379", false,
		},
		"nobody to ask instead: left alone": {[]string{"https://10.0.0.3:2379"}, nil, false, "", false},
	} {
		got, changed := repointed(tc.urls, old, tc.own, tc.instead)
		if strings.Join(got, ",") != tc.want || changed != tc.changed {
			t.Errorf("%s: %v, %v, want %s, %v", name, got, changed, tc.want, tc.changed)
		}
	}
}
