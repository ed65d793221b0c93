package recordtest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo/object"
)

// Recorder is a running recorder.
type Recorder struct {
	*recorder.Recorder
	cancel context.CancelFunc
	done   chan error
}

// Start begins to record, with intervals of a fraction of a second. Stop the recorder after use.
func Start(o recorder.Options) (*Recorder, error) {
	const often = 200 * time.Millisecond
	o.Flush, o.Progress, o.LeasesEvery, o.MarkEvery = often, often, often, often
	if o.ProofEvery == 0 {
		o.ProofEvery = -1
	}
	if o.Host == "" {
		o.Host = "test"
	}
	rec, err := recorder.New(o)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &Recorder{Recorder: rec, cancel: cancel, done: make(chan error, 1)}
	go func() { r.done <- rec.Run(ctx) }()
	return r, nil
}

// Wait waits until everything up to a revision is in the store.
func (r *Recorder) Wait(ctx context.Context, rev object.Revision) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		st := r.Status()
		if st.Through >= rev {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("revision %d is not stored: %s at %d: %s", rev, st.State, st.Through,
				st.Problem)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Stop ends the recorder and returns its error.
func (r *Recorder) Stop() error {
	r.cancel()
	err := <-r.done
	r.done <- err // for another Stop
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}
