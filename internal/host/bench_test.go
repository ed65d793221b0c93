package host

import "testing"

// BenchmarkDetect reads this machine's own units, as nearly every command and each survey of the daemon does.
func BenchmarkDetect(b *testing.B) {
	for b.Loop() {
		Detect("/")
	}
}
