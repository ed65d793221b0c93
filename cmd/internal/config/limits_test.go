package config

import "testing"

func TestParseRate(t *testing.T) {
	for text, want := range map[string]Rate{"unlimited": 0, "256KiB/s": 256 << 10, "20MiB/s": 20 << 20} {
		if got, err := parseRate(text); got != want || err != nil || got.String() != text {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "0", "20MiB", "20Mb/s", "255KiB/s", "-1MiB/s"} {
		if got, err := parseRate(text); err == nil {
			t.Errorf("%q is accepted as %v", text, got)
		}
	}
}
