package recorder

import (
	"context"
	"time"

	"etcd-steward/internal/wait"
)

// wakeFlush tells flushLate that the segment has its first event, or may have lost it.
func (l *openLog) wakeFlush() {
	select {
	case l.first <- struct{}{}:
	default:
	}
}

// flushLate closes segments whose first change has waited for Options.Flush, until ctx ends. A segment that
// cannot be closed stays open and is tried again; a session that finds it too long ends.
func (l *openLog) flushLate(ctx context.Context) {
	const forever = 1<<63 - 1
	for ctx.Err() == nil {
		l.mu.Lock()
		pause := time.Duration(forever)
		if !l.tail.empty() && !l.late {
			pause = l.tail.since.Add(l.o.Flush).Sub(l.o.now())
		}
		if pause <= 0 && pause > -leasesWait && (l.asking.Load() || len(l.tail.leases) > 0) {
			pause = leasesWait / 100 // no later segment may come that could have their TTLs
		}
		if pause <= 0 {
			pause = forever
			if l.late = l.tail.halfway(); !l.late {
				if err := l.sealTail(); err != nil {
					l.o.Log.Error("segment not closed", "error", err)
					pause = l.o.Flush
				}
			}
		}
		l.mu.Unlock()
		if pause < forever {
			_ = wait.Sleep(ctx, pause)
			continue
		}
		select {
		case <-l.first:
		case <-ctx.Done():
		}
	}
}
