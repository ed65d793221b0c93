package cmdline

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/host/conf"
)

// TestHostileDotEnv checks that a file of 1 MiB can take neither minutes nor gigabytes: its owner can be
// another user.
func TestHostileDotEnv(t *testing.T) {
	long := "a=" + strings.Repeat("x", 500_000) + "\nb=" + strings.Repeat("$a", 16) + "\n"
	many := &strings.Builder{}
	for i := range 40_000 {
		fmt.Fprintf(many, "a%d=1\n", i)
	}
	for name, text := range map[string]string{
		"values":  long + strings.Repeat("x=$b.\n", 50_000),
		"lengths": long + strings.Repeat("x=${#b}\n", 50_000),
		"names":   many.String() + strings.Repeat("x=${!a*}\n", 40_000),
		"lines":   many.String() + strings.Repeat("x=$a1\n", 40_000),
	} {
		begun := time.Now()
		all := readDotEnv([]byte(text), ".env", conf.Settings{})
		size := 0
		for _, v := range all {
			size += len(v.Value)
		}
		if took := time.Since(begun); took > 20*time.Second || size > 64<<20 {
			t.Errorf("%s: %v, %d MB", name, took, size>>20)
		}
	}
}
