package members

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
)

// TestTwoDefragmentations checks that a second operator is refused, also on the same machine: two
// defragmentations at once could stop two members at the same moment. An unusable store does not prevent one.
func TestTwoDefragmentations(t *testing.T) {
	var said bytes.Buffer
	c := session.New(session.Env{Stderr: &said})
	c.Set(session.Cluster, "main")
	s := &Maintenance{Session: c.With(&config.Config{Store: "file://" + t.TempDir()})}
	for range 2 { // the first one has released the lock
		first, second := false, errors.New("never asked")
		err := s.Exclusively(t.Context(), func() error {
			first = true
			second = s.Exclusively(t.Context(), func() error {
				t.Error("two defragmentations at once")
				return nil
			})
			return nil
		})
		if err != nil || !first || fail.ExitCode(second) != fail.Unsafe ||
			!strings.Contains(second.Error(), "process") {
			t.Fatalf("the first: %v, %v; the second: %v", first, err, second)
		}
	}
	if said.Len() > 0 {
		t.Error(said.String())
	}
	done := false
	s.Config = &config.Config{Store: "file:///there/is/no/such/directory"}
	if err := s.Exclusively(t.Context(), func() error { done = true; return nil }); err != nil || !done {
		t.Errorf("without a store: %v, %v", done, err)
	}
	if !strings.Contains(said.String(), "warning: the store cannot be used") {
		t.Error(said.String())
	}
}
