package main

import (
	"io"
	"strings"
	"testing"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/platform"
)

// TestNeedsLinux also runs in `make test-portable`. The missing configuration ends every command early.
func TestNeedsLinux(t *testing.T) {
	for words, onMaster := range map[string]bool{
		"setup": true, "restore plan": true, "member remove m1": true, "tls enable": true, "backup kit": true,
		"drill": true, "backup list": false, "restore data-dir": false, "health": false, "keys get k": false,
	} {
		var stderr strings.Builder
		code := run(strings.Fields("steward "+words+" --config /nowhere"), strings.NewReader(""), io.Discard, &stderr)
		if refused := strings.Contains(stderr.String(), "needs Linux"); code != fail.Usage ||
			refused != (onMaster && !platform.Linux) {
			t.Errorf("%s: exit %d: %s", words, code, &stderr)
		}
	}
}
