package conf

import (
	"strings"
	"testing"
)

// TestFlagWithoutValue: a data directory was once read as "true".
func TestFlagWithoutValue(t *testing.T) {
	for line, want := range map[string]string{
		"--name=a --data-dir":          "flag --data-dir has no value",
		"--data-dir=/d -config-file":   "flag -config-file has no value",
		"--listen-metrics-urls":        "flag --listen-metrics-urls has no value",
		"--data-dir --name a":          `unexpected argument "a": etcd takes only flags`,
		"--data-dir /d name":           `unexpected argument "name": etcd takes only flags`,
		"--data-dir --name=a":          "--name=a",
		"--new --data-dir /d --newest": "/d",
	} {
		settings, _, err := Given{Args: FromScript("s", strings.Fields(line))}.Settings(nil)
		got := settings["data-dir"].Value
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("etcd %s: got %q, want %q", line, got, want)
		}
	}
}
