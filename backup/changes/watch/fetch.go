package watch

// queueSize is how many messages etcd queues for a stream, and how many answers to requests (server/v3
// storage/mvcc, chanBufLen; v3rpc, ctrlStreamBufLen). A release discards those that did not fit.
const queueSize = 128

// A fetch is one stream of staggered watches.
//
// etcd queues the messages of all watches in one pass, but needs longer to send them than it waits for the
// next. So a fetch releases its watches as soon as the first events arrive: it cancels them all, and creates
// silent ones with the same IDs. etcd holds back the queued messages of a cancelled watch, and sends them
// once a watch has that ID again (server/v3 etcdserver/api/v3rpc/watch.go, sendLoop).
//
// That is not documented, and a watch may have missed the pass. Either only leaves its part open for another
// fetch. A progress notification is queued behind all events, and so tells that no more will come. A member
// that receives a raft snapshot meanwhile can omit it; the caller's timeout then ends the fetch.
type fetch struct {
	*Backlog
	stream  *Stream
	release bool // without it, each watch is cancelled when its part is complete

	ids      []int64
	released bool
	awaited  int  // answers to requests for watches
	asked    bool // for progress, after all of them
	drained  bool
}

func (f *fetch) createWatches() error {
	for i := range f.parts {
		p, id := &f.parts[i], int64(i+1)
		if !p.open() {
			continue
		}
		p.messages = nil
		f.ids, f.awaited = append(f.ids, id), f.awaited+1
		if err := f.stream.create(id, p.first); err != nil {
			return err
		}
	}
	return nil
}

// handle files a message, and sends the requests that follow from it.
func (f *fetch) handle(r *Response) error {
	if f.release && !f.released && r.Events > 0 {
		if err := f.releaseWatches(); err != nil {
			return err
		}
	}
	if r.Created {
		f.awaited--
	}
	complete := false
	if ours := f.released && r.Canceled && !r.Created && r.CompactRevision == 0; !ours {
		var err error
		if complete, err = f.accept(r); err != nil {
			return err
		}
	}
	switch {
	case !f.released && complete:
		return f.stream.cancelWatch(r.watchID)
	case f.asked && r.Progress():
		f.drained = true
	case f.released && f.awaited <= 0:
		// etcd drops the notification while its queue is full. Then another message follows.
		f.asked = true
		return f.stream.RequestProgress()
	}
	return nil
}

// releaseWatches cancels first, since etcd takes only queueSize requests ahead of its answers.
func (f *fetch) releaseWatches() error {
	f.released, f.awaited = true, f.awaited+len(f.ids)
	for _, send := range []func(int64) error{f.stream.cancelWatch, f.stream.createSilent} {
		for _, id := range f.ids {
			if err := send(id); err != nil {
				return err
			}
		}
	}
	return nil
}
