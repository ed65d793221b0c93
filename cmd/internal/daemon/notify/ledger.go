package notify

import (
	"context"
	"errors"
	"maps"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// The ledger's document in the repository.
const (
	ledgerKey    = object.CoordinationPrefix + "notified.json"
	ledgerKind   = "notified"
	ledgerFormat = 1
	maxLedger    = 128 << 10
)

const (
	ledgerLimit = 10 * time.Second // for one update
	claimLasts  = 2 * time.Minute  // longer than a delivery and two updates
	renewEvery  = 10 * time.Minute // a daemon repeats that it sees a problem
	seenLasts   = 30 * time.Minute // then a silent daemon no longer counts
	entryLasts  = 24 * time.Hour   // after its last use
)

// ledger records which problems were announced, by key. It decides only whether a message is sent: no text of
// a message comes from it.
type ledger map[string]entry

// entry is the state of one problem on all masters.
type entry struct {
	Open    bool                 `json:"open"`             // the last message said that the problem exists
	At      time.Time            `json:"at,omitzero"`      // when Open was set
	Seen    map[string]time.Time `json:"seen,omitempty"`   // by host
	Sender  string               `json:"sender,omitempty"` // the host that is sending a message
	Claimed time.Time            `json:"claimed,omitzero"` // since then
}

// ledgerDocument is the content of the document.
type ledgerDocument struct {
	Problems ledger `json:"problems"`
}

// current returns a copy without expired parts. Times far in the future are as invalid as old ones.
func (l ledger) current(now time.Time) ledger {
	out := ledger{}
	for key, e := range l {
		used := now.Sub(e.At) < entryLasts
		for _, at := range e.Seen {
			used = used || now.Sub(at).Abs() < entryLasts
		}
		e.Seen = maps.Clone(e.Seen)
		maps.DeleteFunc(e.Seen, func(_ string, at time.Time) bool { return now.Sub(at).Abs() > seenLasts })
		if now.Sub(e.Claimed).Abs() > claimLasts {
			e.Sender, e.Claimed = "", time.Time{}
		}
		if used && e.At.Sub(now) < seenLasts {
			out[key] = e
		}
	}
	return out
}

// setSeen records when a host saw the problem; zero means that it does not.
func (e *entry) setSeen(host string, at time.Time) {
	if at.IsZero() {
		delete(e.Seen, host)
		return
	}
	if e.Seen == nil {
		e.Seen = map[string]time.Time{}
	}
	e.Seen[host] = at
}

// setOpen records a message. At never goes back, even if the clocks of the masters differ.
func (e *entry) setOpen(open bool, now time.Time) {
	if !now.After(e.At) {
		now = e.At.Add(time.Millisecond)
	}
	e.Open, e.At = open, now
}

// mergeOwn adds what a host has recorded while it could not reach the store.
func (l ledger) mergeOwn(own ledger, host string) {
	for key, mine := range own {
		e := l[key]
		if mine.At.After(e.At) {
			e.Open, e.At = mine.Open, mine.At
		}
		e.setSeen(host, mine.Seen[host])
		l[key] = e
	}
}

// claimNews records what a host sees. If the host is allowed to send, it claims and returns its news. A
// problem is new when the first host sees it, and resolved when the last one no longer does.
func (l ledger) claimNews(problems map[string]*tracked, host string, now time.Time, allowed bool) []*tracked {
	var due []*tracked
	for key, p := range problems {
		e := l[key]
		switch {
		case p.Phase == pending:
			continue
		case p.Phase == gone:
			if e.setSeen(host, time.Time{}); e.Open && len(e.Seen) == 0 && now.Sub(e.At) > entryLasts/2 {
				e.setOpen(true, now) // keeps the entry until the message is sent
			}
		case now.Sub(e.Seen[host]) >= renewEvery:
			if e.Open && len(e.Seen) == 0 {
				e.setOpen(false, now) // an earlier occurrence, whose end was never announced
			}
			e.setSeen(host, now)
		}
		news := p.Phase == firm && !e.Open || p.Phase == gone && e.Open && len(e.Seen) == 0
		if news && allowed && (e.Sender == "" || e.Sender == host) {
			e.Sender, e.Claimed = host, now
			due = append(due, p)
		}
		l[key] = e
	}
	return due
}

// settleNews releases the claims of a host, and records whether its news were sent.
func (l ledger) settleNews(news []*tracked, host string, now time.Time, sent bool) {
	for _, p := range news {
		e := l[p.identifier()]
		if sent {
			e.setOpen(p.Phase == firm, now)
		}
		if e.Sender == host {
			e.Sender, e.Claimed = "", time.Time{}
		}
		l[p.identifier()] = e
	}
}

// needsLedger reports whether there is anything to record or to announce. A healthy cluster costs no request.
func (m *memory) needsLedger(host string, now time.Time) bool {
	for key, p := range m.Problems {
		e := m.Ledger[key]
		if p.Phase == gone || p.Phase == firm && (!e.Open || now.Sub(e.Seen[host]).Abs() >= renewEvery) {
			return true
		}
	}
	return m.Unshared && len(m.Ledger) > 0
}

// errUnchanged ends an update without a write.
var errUnchanged = errors.New("unchanged")

// updateLedger changes the ledger in the store. If that fails, it changes this daemon's copy.
func (m *memory) updateLedger(ctx context.Context, o Options, now time.Time, change func(ledger)) {
	ctx, cancel := context.WithTimeout(ctx, ledgerLimit)
	defer cancel()
	var next ledger
	err := errors.New("store not open")
	if docs := o.Documents; docs != nil {
		err = docs.Update(ctx, ledgerKey, func() ([]byte, string, error) {
			stored, etag, err := readLedger(ctx, docs)
			if err != nil {
				return nil, "", err
			}
			next = stored.current(now)
			next.mergeOwn(m.Ledger.current(now), o.Host)
			if change(next); maps.EqualFunc(stored, next, equalEntries) {
				return nil, "", errUnchanged
			}
			doc, err := docs.Seal(ledgerKey, ledgerKind, ledgerFormat, ledgerDocument{next})
			return doc, etag, err
		})
	}
	unshared := err != nil && !errors.Is(err, errUnchanged)
	if unshared {
		if !m.Unshared {
			o.Log.Warn("notifications not coordinated: other masters may send duplicates", "error", err)
		}
		next = m.Ledger.current(now)
		change(next)
	}
	m.Ledger, m.Unshared = next, unshared
}

func equalEntries(a, b entry) bool {
	return a.Open == b.Open && a.At.Equal(b.At) && a.Sender == b.Sender && a.Claimed.Equal(b.Claimed) &&
		maps.EqualFunc(a.Seen, b.Seen, time.Time.Equal)
}

// readLedger returns the stored ledger and its version. One that is damaged, too large or not signed by a
// trusted host counts as empty, so that it suppresses no message.
func readLedger(ctx context.Context, docs *object.Documents) (ledger, string, error) {
	doc, info, err := docs.ReadVersion(ctx, ledgerKey)
	if err != nil || doc == nil || len(doc) > maxLedger {
		return nil, info.ETag, err
	}
	var content ledgerDocument
	if object.Unseal(ledgerKind, ledgerFormat, doc, &content) == nil {
		signed, ok := docs.BelievedBy(ctx, trust.Host, ledgerKey, doc, info.Modified)
		if ok && docs.Trust.Obeys(signed) {
			return content.Problems, info.ETag, nil
		}
	}
	return nil, info.ETag, nil
}
