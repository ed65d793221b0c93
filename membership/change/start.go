package change

import (
	"context"
	"errors"
)

// start starts etcd, now and with the machine. The next step waits for it.
func (l *local) start(ctx context.Context) error {
	// an etcd that is no member would found a cluster of its own
	if _, err := l.initialCluster(ctx); err != nil {
		return err
	}
	if l.etcd == nil {
		return errors.New("the etcd that was set up no longer exists")
	}
	if err := l.Control.Enable(ctx, l.etcd, true); err != nil {
		return err
	}
	return l.startEtcd(ctx)
}

// stopStarted stops it, keeps it from starting, and renames what it has written.
func (l *local) stopStarted(ctx context.Context) error {
	if err := l.checkNew(); err != nil || l.etcd == nil {
		return err
	}
	if err := l.Control.Hold(ctx, l.etcd); err != nil {
		return err
	}
	_, err := l.renameData(l.Task, l.etcd, suffix(l.Plan)+"-undone")
	return err
}
