package recovercmd

import (
	"strings"
	"testing"

	"etcd-steward/internal/fail"
)

// TestAdviceForOtherRelease: 0.5.0 has `steward recover`, but a machine without steward does not.
func TestAdviceForOtherRelease(t *testing.T) {
	for isOffered, lacking := range map[bool][]string{true: nil, false: {"m2"}} {
		err := (&run{}).checkConnected(lacking, []string{"m1"}, nil)
		advice := fail.AdviceOf(err).String()
		if fail.ExitCode(err) != fail.Usage || strings.HasSuffix(advice, "each master: steward recover") != isOffered {
			t.Errorf("without steward on %v: %v; hint: %s", lacking, err, advice)
		}
	}
}
