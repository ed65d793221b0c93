package envelope

import (
	"strings"
	"testing"

	"filippo.io/age"
)

// TestTooManyRecipients has one recipient more than age reads from a header.
func TestTooManyRecipients(t *testing.T) {
	var keys []string
	for range 1025 {
		id, err := age.GenerateX25519Identity()
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, id.Recipient().String())
	}
	if _, err := ParseRecipients(keys[1:]); err != nil {
		t.Error(err)
	}
	if _, err := ParseRecipients(keys); err == nil || !strings.Contains(err.Error(), "at most 1024") {
		t.Errorf("got %v", err)
	}
}
