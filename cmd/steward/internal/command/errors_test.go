package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
)

// TestExplainInterruption keeps the step and any other cause, without Go's words for an interruption.
func TestExplainInterruption(t *testing.T) {
	for want, err := range map[string]error{
		"steward: interrupted\n":                 context.Canceled,
		"steward: interrupted: apply changes\n":  fmt.Errorf("apply changes: %w", context.Canceled),
		"steward: interrupted: etcd is silent\n": errors.New("etcd is silent"),
		"steward: interrupted: get x; last: refused\n": fmt.Errorf("get x: %w: %w; last: refused",
			store.Interrupted, signalCause(t)),
	} {
		var got strings.Builder
		if code := explain(&got, err, true); code != fail.Interrupted || got.String() != want {
			t.Errorf("exit code %d and %q; want %q", code, got.String(), want)
		}
	}
}

// TestInterruptionRefusesNothing: checks that were cut short are no evidence.
func TestInterruptionRefusesNothing(t *testing.T) {
	var got strings.Builder
	code := explain(&got, fail.Refused(errors.New("the disk is slow"), "replace it"), true)
	if code != fail.Interrupted || got.String() != "steward: interrupted\n" {
		t.Errorf("exit code %d and %q", code, &got)
	}
}

// signalCause returns Go's words for a real signal. SIGINT would end the other tests' contexts too.
func signalCause(t *testing.T) error {
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGHUP)
	defer stop()
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	<-ctx.Done()
	return context.Cause(ctx)
}
