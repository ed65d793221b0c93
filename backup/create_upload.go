package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

const (
	// earlyFrom is the size of a database from which on an early upload is worth its further requests.
	earlyFrom = 128 << 20
	// spoolPoll is how often an early upload checks whether the spool has grown.
	spoolPoll = 20 * time.Millisecond
)

// An earlyUpload sends the sealed object while the snapshot still streams. It only reads the spool's file, so
// a slow store cannot stall the stream.
//
// An object's name has its revision and timeline, which only the whole snapshot proves, and a master's keys
// cannot rename an object. So the upload begins under a predicted name, and completes only if that is right.
type earlyUpload struct {
	key     string
	spool   io.ReaderAt
	read    int64
	stopped <-chan struct{}
	stop    context.CancelFunc

	confirmed chan struct{}    // closed when the file is complete, and the name is right
	report    func(done int64) // set before that

	ended  chan struct{}
	stored store.Info
	err    error
}

func startUpload(ctx context.Context, to store.Store, key string, spool io.ReaderAt) *earlyUpload {
	u := &earlyUpload{key: key, spool: spool, confirmed: make(chan struct{}), ended: make(chan struct{})}
	ctx, u.stop = context.WithCancel(ctx)
	u.stopped = ctx.Done()
	go func() {
		defer close(u.ended)
		u.stored, u.err = to.Put(ctx, key, store.Source{Reader: u, Size: store.Unknown},
			store.PutOptions{IfAbsent: true, Retain: true})
	}()
	return u
}

// Read implements io.Reader. It withholds io.EOF until the upload is confirmed.
func (u *earlyUpload) Read(p []byte) (int, error) {
	for {
		complete := false
		select {
		case <-u.confirmed:
			complete = true
		default:
		}
		n, err := u.spool.ReadAt(p, u.read)
		if u.read += int64(n); complete {
			u.report(u.read)
		}
		if complete || !errors.Is(err, io.EOF) {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
		select {
		case <-u.stopped:
			return 0, context.Canceled
		case <-u.confirmed:
		case <-time.After(spoolPoll):
		}
	}
}

// complete reports whether the upload has become the data of m. If not, the caller uploads the file: that
// also works where the store refuses parts, or was unreachable during the stream. u may be nil.
func (u *earlyUpload) complete(ctx context.Context, m *object.Manifest, spool io.ReaderAt, p point.Progress,
) (bool, error) {
	defer u.abort()
	if u == nil || u.key != m.Object.Key || u.spool != spool { // a repeated snapshot has another file
		return false, nil
	}
	defer context.AfterFunc(ctx, u.stop)()
	u.report = func(done int64) { p.Report("upload", done, m.Object.Size) }
	close(u.confirmed)
	if <-u.ended; u.err != nil {
		return false, ctx.Err()
	}
	if sum := u.stored.SHA256; u.stored.Size != m.Object.Size || sum != m.Object.SHA256 && sum != [32]byte{} {
		return false, fmt.Errorf("put %s: the spool returned %d bytes with SHA-256 %x, want %d bytes with %s",
			u.key, u.stored.Size, sum, m.Object.Size, m.Object.SHA256)
	}
	m.RetainUntil = u.stored.RetainUntil.UTC()
	return true, nil
}

// abort waits until the store has discarded an incomplete upload. u may be nil.
func (u *earlyUpload) abort() {
	if u != nil {
		u.stop()
		<-u.ended
	}
}
