package coord

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	pauseKey    = object.CoordinationPrefix + "pause.json"
	pauseFormat = 1

	// PauseMax bounds a pause, so that a forgotten or replayed one cannot stop backups for good.
	PauseMax = 24 * time.Hour
)

// ErrNotAHost is returned for a pause that daemons would ignore because of its signature.
var ErrNotAHost = errors.New("this machine's key is not pinned as a host: daemons would ignore the pause")

// A Pause asks the daemons of a cluster to postpone their scheduled jobs. One that was ended early has Until
// equal to At.
type Pause struct {
	Host   string    `json:"host"`
	At     time.Time `json:"at"`
	Until  time.Time `json:"until"`
	Reason string    `json:"reason"`
}

// Holds reports whether the pause is in force. The zero Pause never is.
func (p Pause) Holds(now time.Time) bool {
	return p.Until.After(p.At) && now.Before(p.Until) && !p.At.After(now.Add(object.SkewMax))
}

func (p Pause) isPlausible() bool {
	return trust.ValidateHost(p.Host) == nil && p.Reason == boundedText(p.Reason) && p.At.Unix() > 0 &&
		!p.Until.Before(p.At) && p.Until.Sub(p.At) <= PauseMax
}

// PutPause replaces the cluster's pause. It refuses one that machines with the same pins would ignore.
func (m Marks) PutPause(ctx context.Context, p Pause) error {
	p.At, p.Until, p.Reason = p.At.UTC(), p.Until.UTC(), boundedText(p.Reason)
	if !p.isPlausible() {
		return fmt.Errorf("invalid pause %+v", p)
	}
	last, err := m.Pause(ctx)
	if err != nil {
		return err
	}
	// Daemons take an earlier date for a replay, and the last pause may come from a faster clock.
	if ahead := last.At.Sub(p.At); ahead >= 0 && ahead < object.SkewMax {
		if p.At = last.At.Add(time.Millisecond); p.Until.Before(p.At) {
			p.Until = p.At
		}
	}
	doc, err := m.docs.Seal(pauseKey, "pause", pauseFormat, p)
	if err == nil {
		signed, counts := m.judgePause(ctx, doc, p.Host)
		t := m.docs.Trust // the keys of a roster count without being among the shared pins
		if !counts || t.Decided() && t.RosterKey == (trust.Key{}) && !t.Ring.IsHostElsewhere(signed.Key) {
			return ErrNotAHost
		}
		_, err = m.docs.Write(ctx, pauseKey, doc, store.PutOptions{})
	}
	if err != nil {
		return fmt.Errorf("store the pause: %w", err)
	}
	return nil
}

// Pause returns the latest pause, which may be over. It returns the zero Pause if there is none, or if the
// document is damaged, out of bounds, or not signed by a host whose marks count.
func (m Marks) Pause(ctx context.Context) (Pause, error) {
	doc, err := m.docs.Read(ctx, pauseKey)
	if object.IsRefusal(err) {
		if signed, _ := m.judgePause(ctx, doc, ""); m.docs.Trust.Obeys(signed) {
			return Pause{}, err
		}
	} else if err != nil && !object.Unusable(err) {
		return Pause{}, fmt.Errorf("read %s: %w", pauseKey, err)
	}
	var p Pause
	if err == nil && object.Unseal("pause", pauseFormat, doc, &p) == nil && p.isPlausible() {
		if _, counts := m.judgePause(ctx, doc, p.Host); counts {
			return p, nil
		}
	}
	return Pause{}, nil
}

// judgePause returns who signed a pause in the name of a host, and whether it counts on this machine.
func (m Marks) judgePause(ctx context.Context, doc []byte, host string) (trust.Verdict, bool) {
	signed, believed := m.docs.BelievedBy(ctx, trust.Host, pauseKey, doc, time.Time{})
	return signed, believed && m.docs.Trust.Obeys(signed) && m.docs.SpeaksFor(signed, host)
}
