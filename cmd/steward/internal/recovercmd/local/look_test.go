package local

import (
	"context"
	"errors"
	"os"
	"testing"
)

// TestLoginLastsOneRequest: the password must not stay in the environment of later children.
func TestLoginLastsOneRequest(t *testing.T) {
	t.Setenv(loginVariable, "")
	err := using(Secrets{Login: "root:a:b"}, func() error {
		if os.Getenv(loginVariable) != "root:a:b" {
			t.Error("the request has no login")
		}
		return context.Canceled
	})
	if !errors.Is(err, context.Canceled) || os.Getenv(loginVariable) != "" {
		t.Errorf("got %v, and %q is left", err, os.Getenv(loginVariable))
	}
}
