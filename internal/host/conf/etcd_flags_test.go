package conf

import (
	"flag"
	"strings"
	"testing"

	"go.etcd.io/etcd/server/v3/embed"
)

// TestFlagKinds: which flags are boolean, and which are numbers, is what etcd itself says.
func TestFlagKinds(t *testing.T) {
	fs := flag.NewFlagSet("etcd", flag.ContinueOnError)
	embed.NewConfig().AddFlags(fs)
	n := 0
	fs.VisitAll(func(f *flag.Flag) {
		n++
		b, ok := f.Value.(interface{ IsBoolFlag() bool })
		if is := ok && b.IsBoolFlag(); is != toggleFlags[f.Name] {
			t.Errorf("%s: needs no value: got %v, want %v", f.Name, toggleFlags[f.Name], is)
		}
		if g, ok := f.Value.(flag.Getter); ok {
			switch g.Get().(type) {
			case uint, int, int64, uint64, uint32:
				if !numberFlags[f.Name] {
					t.Errorf("%s is a number", f.Name)
				}
			default:
				if numberFlags[f.Name] {
					t.Errorf("%s is no number", f.Name)
				}
			}
		}
		if f.DefValue != "" && !strings.Contains(f.DefValue, FlagDefault(f.Name)) &&
			f.Name != "initial-cluster-state" {
			t.Errorf("%s: default: got %s, want %s", f.Name, FlagDefault(f.Name), f.DefValue)
		}
	})
	if n < 80 {
		t.Errorf("etcd has %d flags: nothing was compared", n)
	}
}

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
