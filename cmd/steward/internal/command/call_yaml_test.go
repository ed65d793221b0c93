package command

import (
	"context"
	"testing"

	"etcd-steward/cmd/internal/session"
)

// TestYAMLAsks checks that kube get -o yaml is not taken for -o json, which never asks for an identity.
func TestYAMLAsks(t *testing.T) {
	for uses, want := range map[Groups]bool{ObjectFormats: false, Store: true} {
		spec := &Spec{Uses: uses, RunBare: func(context.Context, *Call) error { return nil }}
		c, err := NewTree(spec, session.Env{}).Parse("-o", "yaml")
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Execute(t.Context()); err != nil || c.JSON() != want {
			t.Errorf("groups %b: -o yaml writes JSON: %t, %v", uses, c.JSON(), err)
		}
	}
}
