package local

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/endpoint"
)

func TestContact(t *testing.T) {
	t.Parallel()
	plain := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	secure := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true, TLS: true})
	for url, want := range map[string]incident.Reply{
		plain.PeerURL(0):               incident.Greeted,
		secure.Endpoint(0):             incident.Refused,
		"http://" + lab.NoListener:     incident.Closed,
		"http://" + lab.BlackHole(t):   incident.NoReply,
		"http://nowhere..invalid:2380": incident.NoReply,
	} {
		access := endpoint.Access{Timeout: time.Minute}
		if want == incident.NoReply { // only these wait for the timeout
			access.Timeout = 100 * time.Millisecond
		}
		got := contact(t.Context(), access, incident.Member{PeerURL: url})
		if got.Reply != want || (got.Reason == "") != (want == incident.Greeted) {
			t.Errorf("%s: got %+v, want %s", url, got, want)
		}
	}
}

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
