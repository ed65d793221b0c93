package command

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"etcd-steward/internal/fail"
)

// TestExplainInterruption keeps the step and any other cause, without Go's words for an interruption.
func TestExplainInterruption(t *testing.T) {
	for want, err := range map[string]error{
		"steward: interrupted\n":                 context.Canceled,
		"steward: interrupted: apply changes\n":  fmt.Errorf("apply changes: %w", context.Canceled),
		"steward: interrupted: etcd is silent\n": errors.New("etcd is silent"),
	} {
		var got strings.Builder
		if code := explain(&got, err, true); code != fail.Interrupted || got.String() != want {
			t.Errorf("exit code %d and %q; want %q", code, got.String(), want)
		}
	}
}
