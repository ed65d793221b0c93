package datadir

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"

	"go.etcd.io/etcd/server/v3/embed"

	"etcd-steward/backup/revision"
)

// Scratch is an etcd on a disposable data directory, which runs in this process.
type Scratch struct{ etcd *embed.Etcd }

// StartScratch starts etcd on the directory of a single member, and waits until it is ready. It listens only
// on the Unix socket, whose name must end with ":0" and whose directory must be private. A damaged database
// can end the process.
func StartScratch(ctx context.Context, dataDir, socket string) (*Scratch, error) {
	st, err := os.Stat(DBPath(dataDir))
	if err != nil {
		return nil, err
	}
	c := bootConfig(dataDir, st.Size())
	c.ListenClientUrls, c.EnableGRPCGateway = []url.URL{{Scheme: "unix", Host: socket}}, false
	c.TickMs, c.ElectionMs = 10, 100 // or it would wait up to a second to elect itself
	e, err := embed.StartEtcd(c)
	if err != nil {
		return nil, fmt.Errorf("start etcd on the restored directory: %w", err)
	}
	if err := awaitReady(ctx, e); err != nil {
		e.Close()
		return nil, err
	}
	return &Scratch{e}, nil
}

// Inspect returns what etcd serves at a revision. Then it disables authentication, so that clients of the
// socket need no password.
func (s *Scratch) Inspect(ctx context.Context, at revision.Revision) (Served, error) {
	served, err := readServed(ctx, s.etcd, at)
	s.etcd.Server.AuthStore().AuthDisable()
	return served, err
}

// Wait returns when etcd stops or ctx ends, and closes etcd.
func (s *Scratch) Wait(ctx context.Context) error {
	defer s.etcd.Close()
	select {
	case <-s.etcd.Server.StopNotify():
		return errors.New("etcd has stopped")
	case <-ctx.Done():
		return nil
	}
}
