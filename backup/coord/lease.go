package coord

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/wait"
)

// LeaseClaim is a request for one tick of a job.
type LeaseClaim struct {
	Holder string        // host and process, for messages
	Tick   time.Time     // the scheduled time, the same on every host
	TTL    time.Duration // without a Renew
	// Gone reports whether another holder has certainly stopped, so that its lease need not expire first;
	// nil: none has.
	Gone func(holder string) bool
}

// LeaseOutcome is the result of a claim.
type LeaseOutcome int

// The outcomes.
const (
	LeaseMine LeaseOutcome = 1 + iota // do the work, then call Finish
	LeaseDone                         // this tick or a later one is finished
	LeaseHeld                         // another holder is working
)

// String returns the outcome in one word.
func (o LeaseOutcome) String() string {
	switch o {
	case LeaseMine:
		return "mine"
	case LeaseDone:
		return "done"
	case LeaseHeld:
		return "held"
	}
	return "unknown"
}

// ErrLeaseLost is returned if the lease has expired and another holder has taken it.
var ErrLeaseLost = errors.New("the lease was lost")

const (
	leaseKind      = "lease"
	leaseFormat    = 1
	clockKey       = object.CoordinationPrefix + "clock.json"
	leaseResultMax = 4 << 10
	takeTries      = 10
	ttlMin         = time.Second
	ttlMax         = 24 * time.Hour
	// leaseFutureMax is how far ahead of a claim a finished tick can be. A later one comes from a host with a
	// wrong clock, and would stop all work until then.
	leaseFutureMax = time.Hour
	// expiryMargin is added to a lease's TTL before another holder takes it, as S3 returns times in whole
	// seconds.
	expiryMargin = 2 * time.Second
)

// leaseRecord is the lease object of one job.
type leaseRecord struct {
	// Lease is random for every TakeLease, Nonce for every write, so that no two writes have the same content
	// or ETag.
	Lease string `json:"lease"`
	Nonce string `json:"nonce"`
	LeaseStatus
}

// LeaseStatus is the state of a lease.
type LeaseStatus struct {
	Holder     string    `json:"holder,omitempty"` // works on Tick; "" if there is none
	Tick       time.Time `json:"tick,omitzero"`
	TTLSeconds float64   `json:"ttl_seconds,omitempty"`
	Done       time.Time `json:"done,omitzero"` // the newest finished tick
	DoneBy     string    `json:"done_by,omitempty"`
	Result     string    `json:"result,omitempty"`
	Until      time.Time `json:"-"` // when it expires unless renewed, approximately, by this clock
}

// Lease is the result of a claim. Renew, Finish and Release work only if the outcome was LeaseMine. It is
// safe for concurrent use.
type Lease struct {
	docs *object.Documents
	key  string
	mine bool
	ttl  time.Duration

	mu        wait.Mutex
	rec       leaseRecord
	etag      string
	until     time.Time // by this clock: when the lease ends unless renewed
	confirmed bool      // it was still this holder's at a renewal
}

func newLease(st store.Store, key string) *Lease {
	return &Lease{docs: &object.Documents{Store: st}, key: key}
}

// Status returns what the lease object contained when it was last read or written.
func (l *Lease) Status() LeaseStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.rec.LeaseStatus
	s.Until = l.until
	return s
}

// TakeLease claims a tick of a job, whose object has the given key (coordination/...). It returns the Lease
// for every outcome. An expired lease is taken over. Only the store's clock decides whether it has expired.
func TakeLease(ctx context.Context, st store.Store, key string, c LeaseClaim) (*Lease, LeaseOutcome, error) {
	if !strings.HasPrefix(key, object.CoordinationPrefix) || key == clockKey || c.Holder == "" ||
		c.Tick.IsZero() || c.TTL < ttlMin || c.TTL > ttlMax {
		return nil, 0, fmt.Errorf("take lease %s: invalid claim by %q for tick %v with TTL %v", key, c.Holder,
			c.Tick, c.TTL)
	}
	l := newLease(st, key)
	l.ttl = c.TTL
	for range takeTries {
		outcome, err := l.tryTake(ctx, c)
		if errors.Is(err, errRaced) {
			continue
		}
		if err != nil {
			return nil, 0, fmt.Errorf("take lease %s: %w", key, err)
		}
		return l, outcome, nil
	}
	return nil, 0, fmt.Errorf("take lease %s: too much contention: gave up after %d attempts", key, takeTries)
}

// errRaced is returned if another holder wrote between read and write.
var errRaced = errors.New("raced")

func (l *Lease) tryTake(ctx context.Context, c LeaseClaim) (LeaseOutcome, error) {
	if outcome, err := l.glance(ctx, c); outcome != 0 || err != nil {
		return outcome, err
	}
	rec, info, err := l.read(ctx)
	if err != nil {
		return 0, err
	}
	l.rec, l.etag = rec, info.ETag
	if rec.hasDone(c) {
		return LeaseDone, nil
	}
	if rec.hasRival(c) {
		left, err := l.timeLeft(ctx, rec, info)
		if err != nil {
			return 0, err
		}
		l.until = time.Now().Add(left)
		if left > 0 {
			return LeaseHeld, nil
		}
	}
	next := leaseRecord{Lease: rand.Text(), LeaseStatus: rec.LeaseStatus}
	next.Holder, next.Tick, next.TTLSeconds = c.Holder, c.Tick.UTC(), c.TTL.Seconds()
	began := time.Now()
	if err := l.write(ctx, next); err != nil {
		return 0, err
	}
	// On a store that ignores conditions all writers succeed, and the last one has the lease.
	if there, _, err := l.read(ctx); err != nil || there.Lease != next.Lease {
		return 0, errors.Join(err, errRaced)
	}
	l.mine, l.until = true, began.Add(c.TTL)
	return LeaseMine, nil
}

// glance turns a claim down with one request and no write, by the Date of S3's answer; 0 if it cannot. That
// header never ends a lease, as a proxy with another clock may have set it.
func (l *Lease) glance(ctx context.Context, c LeaseClaim) (LeaseOutcome, error) {
	if !store.AbilitiesOf(l.docs.Store).Dated {
		return 0, nil
	}
	doc, info, now, err := l.docs.ReadDated(ctx, l.key)
	if err == nil {
		l.rec, err = decodeLease(doc)
	}
	age := now.Sub(info.Modified)
	switch left := l.rec.ttl() + expiryMargin - age; {
	case err != nil:
		return 0, err
	case l.rec.hasDone(c):
		return LeaseDone, nil
	case l.rec.hasRival(c) && age >= -expiryMargin && left > 0:
		l.until = time.Now().Add(left)
		return LeaseHeld, nil
	}
	return 0, nil
}

func (r leaseRecord) hasDone(c LeaseClaim) bool {
	return !r.Done.Before(c.Tick) && !r.Done.After(c.Tick.Add(leaseFutureMax))
}

func (r leaseRecord) hasRival(c LeaseClaim) bool {
	return r.Holder != "" && (c.Gone == nil || !c.Gone(r.Holder))
}

// maxLeaseDoc is far more than a record has. A larger one might not be writable again with a new holder.
const maxLeaseDoc = 64 << 10

// read returns the record and its version, which may be older; see ReadVersion. A missing, damaged or
// unreadable object is an empty record: a tick may then be done twice, but none is lost.
func (l *Lease) read(ctx context.Context) (leaseRecord, store.Info, error) {
	doc, info, err := l.docs.ReadVersion(ctx, l.key)
	if err != nil {
		return leaseRecord{}, info, err
	}
	rec, err := decodeLease(doc)
	return rec, info, err
}

func decodeLease(doc []byte) (rec leaseRecord, err error) {
	if doc == nil || len(doc) > maxLeaseDoc {
		return leaseRecord{}, nil
	}
	if err = object.Unseal(leaseKind, leaseFormat, doc, &rec); errors.Is(err, object.ErrDamaged) {
		return leaseRecord{}, nil
	}
	return rec, err
}

// timeLeft returns how long the lease in rec still runs by the store's clock, which is the time of an object
// that it writes. The clocks of the hosts may differ by minutes.
func (l *Lease) timeLeft(ctx context.Context, rec leaseRecord, info store.Info) (time.Duration, error) {
	now, err := storeTime(ctx, l.docs)
	if err != nil {
		return 0, err
	}
	return rec.ttl() + expiryMargin - now.Sub(info.Modified), nil
}

// PeekLease reads a lease without writing anything, for a store without space for the claim of [TakeLease].
// Status.Until depends on this machine's clock, which may differ from the store's.
func PeekLease(ctx context.Context, st store.Store, key string) (LeaseStatus, error) {
	l := newLease(st, key)
	rec, info, err := l.read(ctx)
	if err != nil {
		return LeaseStatus{}, fmt.Errorf("read lease %s: %w", key, err)
	}
	l.rec = rec
	if rec.Holder != "" {
		l.until = info.Modified.Add(rec.ttl() + expiryMargin)
	}
	return l.Status(), nil
}

// ttl returns how long the lease runs after it was written, within bounds.
func (r leaseRecord) ttl() time.Duration {
	return min(max(time.Duration(r.TTLSeconds*float64(time.Second)), 0), ttlMax)
}

// write replaces the version that was read. After a conflict it compares the content, as its own earlier
// attempt may have caused it.
func (l *Lease) write(ctx context.Context, next leaseRecord) error {
	next.Nonce = rand.Text()
	doc, err := object.Seal(leaseKind, leaseFormat, next)
	if err != nil {
		return err
	}
	info, err := l.docs.Write(ctx, l.key, doc, store.PutOptions{IfAbsent: l.etag == "", IfMatch: l.etag})
	if errors.Is(err, store.Unsupported) {
		info, err = l.docs.Write(ctx, l.key, doc, store.PutOptions{})
	}
	if object.Raced(err) {
		var there leaseRecord
		if there, info, err = l.read(ctx); err != nil {
			return err
		}
		if there.Nonce != next.Nonce {
			return errRaced
		}
	}
	if err != nil {
		return err
	}
	l.rec, l.etag = next, info.ETag
	return nil
}

// Renew extends the lease by another TTL from now. After ErrLeaseLost, another holder has it; after any other
// error, it runs until it expires.
func (l *Lease) Renew(ctx context.Context) error {
	l.confirm(ctx)
	return l.update(ctx, "renew", func(*leaseRecord) {})
}

// confirm looks for another holder when there can be one: after claims at the same moment, and after an
// expiry. On a store that ignores conditions, both would otherwise renew forever.
func (l *Lease) confirm(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.mine || l.confirmed && time.Now().Round(0).Before(l.until) { // the wall clock counts a suspension
		return
	}
	if there, _, err := l.read(ctx); err == nil {
		l.confirmed, l.mine = true, there.Holder == "" || there.Lease == l.rec.Lease
	}
}

// Finish records the tick as done and releases the lease. After ErrLeaseLost another holder has the tick, and
// the work may be done twice.
func (l *Lease) Finish(ctx context.Context, result string) error {
	result = result[:min(len(result), leaseResultMax)]
	return l.update(ctx, "finish", func(r *leaseRecord) {
		if r.Done.Before(r.Tick) || r.Done.After(r.Tick.Add(leaseFutureMax)) {
			r.Done, r.DoneBy, r.Result = r.Tick, r.Holder, result
		}
		r.release()
	})
}

// Release releases the lease without finishing its tick, so that another holder can take it. It ignores a
// lost lease.
func (l *Lease) Release(ctx context.Context) error {
	err := l.update(ctx, "release", (*leaseRecord).release)
	if errors.Is(err, ErrLeaseLost) {
		return nil
	}
	return err
}

func (r *leaseRecord) release() { r.Holder, r.Tick, r.TTLSeconds = "", time.Time{}, 0 }

func (l *Lease) update(ctx context.Context, verb string, change func(*leaseRecord)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := ErrLeaseLost
	if l.mine {
		began := time.Now()
		if err = l.replace(ctx, change); err == nil {
			l.mine, l.until = l.rec.Holder != "", began.Add(l.ttl)
		}
	}
	if err != nil {
		return fmt.Errorf("%s lease %s: %w", verb, l.key, err)
	}
	return nil
}

// replace writes the changed record. If the store has another version, it may come from an earlier write of
// this holder that seemed to fail: then the lease is still held, or already released.
func (l *Lease) replace(ctx context.Context, change func(*leaseRecord)) error {
	next := l.rec
	change(&next)
	err := l.write(ctx, next)
	if !errors.Is(err, errRaced) {
		return err
	}
	there, info, err := l.read(ctx)
	if err != nil {
		return err
	}
	if there.Lease == l.rec.Lease {
		l.rec, l.etag = there, info.ETag
		if there.Holder == "" && next.Holder == "" && there.Done.Equal(next.Done) {
			return nil
		}
		if there.Holder != "" {
			if err := l.write(ctx, next); !errors.Is(err, errRaced) {
				return err
			}
		}
	}
	l.mine = false
	return ErrLeaseLost
}

// Hold renews the lease in the background until stop is called. The work under the lease must use the
// returned context, which ends with ErrLeaseLost as its cause when the lease is lost or expires.
func (l *Lease) Hold(ctx context.Context) (held context.Context, stop func()) {
	held, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for held.Err() == nil {
			l.holdOnce(held, cancel)
		}
	}()
	return held, func() {
		cancel(context.Canceled)
		<-done
	}
}

// holdOnce waits a third of the TTL and renews, which leaves time for a second attempt.
func (l *Lease) holdOnce(held context.Context, cancel context.CancelCauseFunc) {
	l.mu.Lock()
	expires := l.until
	l.mu.Unlock()
	pause := time.NewTimer(l.ttl / 3)
	defer pause.Stop()
	select {
	case <-held.Done():
		return
	case <-pause.C:
	}
	ctx, stop := context.WithDeadline(held, expires)
	defer stop()
	err := l.Renew(ctx)
	if errors.Is(err, ErrLeaseLost) || err != nil && !time.Now().Before(expires) && held.Err() == nil {
		cancel(fmt.Errorf("%w: %w", ErrLeaseLost, err))
	}
}

// storeTime returns the time by the store's clock: that of a small object that it writes.
func storeTime(ctx context.Context, docs *object.Documents) (time.Time, error) {
	doc, err := object.Seal("clock", leaseFormat, struct {
		Nonce string `json:"nonce"`
	}{rand.Text()})
	if err != nil {
		return time.Time{}, err
	}
	if _, err := docs.Write(ctx, clockKey, doc, store.PutOptions{}); err != nil {
		return time.Time{}, err
	}
	info, err := docs.Store.Head(ctx, clockKey)
	return info.Modified, err
}

// ClockSkew returns how far this machine's clock is at least ahead of the store's; negative if it is behind.
// The time that the requests take never counts as skew.
func ClockSkew(ctx context.Context, st store.Store) (time.Duration, error) {
	before := time.Now()
	there, err := storeTime(ctx, &object.Documents{Store: st})
	if err != nil {
		return 0, err
	}
	const resolution = time.Second // of S3's times
	return max(0, before.Sub(there)-resolution) + min(0, time.Since(there)), nil
}
