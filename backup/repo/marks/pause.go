package marks

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	pauseKey    = object.CoordinationPrefix + "pause.json"
	pauseFormat = 1

	// PauseMax bounds a pause, so that a forgotten or replayed one cannot stop backups for good.
	PauseMax = 24 * time.Hour
)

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

// PutPause replaces the cluster's pause.
func (m Marks) PutPause(ctx context.Context, p Pause) error {
	p.At, p.Until, p.Reason = p.At.UTC(), p.Until.UTC(), boundedText(p.Reason)
	if !p.isPlausible() {
		return fmt.Errorf("invalid pause %+v", p)
	}
	doc, err := m.docs.Seal(pauseKey, "pause", pauseFormat, p)
	if err == nil {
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
	if err != nil && !sealed.Unusable(err) {
		return Pause{}, fmt.Errorf("read %s: %w", pauseKey, err)
	}
	var p Pause
	if err == nil && sealed.Unseal("pause", pauseFormat, doc, &p) == nil && p.isPlausible() {
		signed, believed := m.docs.BelievedBy(ctx, trust.Host, pauseKey, doc, time.Time{})
		if believed && m.docs.SpeaksFor(signed, p.Host) {
			return p, nil
		}
	}
	return Pause{}, nil
}
