package source

import (
	"context"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
)

// View is Choose for a command that decrypts the backup into the spool directory. It sets q.Point to the
// chosen one.
func View(ctx context.Context, s *command.Session, q *Request) (o backup.ViewOptions, err error) {
	o.Note, o.Progress = func(n string) { s.Note("%s", n) }, s.Bars.Update
	if s.TypedIdentities, err = s.Identities(); err != nil { // a pipe cannot be read again
		return o, err
	}
	if o.Scratch, err = s.SpoolDir(); err != nil {
		return o, err
	}
	src, err := Choose(ctx, s, *q)
	if err == nil {
		o.Repo, o.Identities, q.Point = src.Repo, s.TypedIdentities, src.Point
	}
	return o, err
}

// Read returns the request of a command that only reads a point.
func Read(at point.Point) *Request { return &Request{Use: Reading, Point: at} }
