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
