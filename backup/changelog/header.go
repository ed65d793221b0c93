package changelog

import (
	"fmt"
	"time"

	"etcd-steward/backup/repo/object"
)

// Header is a segment's first record. It repeats what the segment's name says; the two must agree.
type Header struct {
	ClusterID object.ClusterID `json:"cluster_id"`
	Timeline  object.Timeline  `json:"timeline"`
	// First and Last are the first and the last revision. The segment has every revision between them, whole.
	First object.Revision `json:"first"`
	Last  object.Revision `json:"last"`
	// Events is the number of event records.
	Events int64 `json:"events"`
	// EtcdVersion is the version of the member that was watched.
	EtcdVersion string `json:"etcd_version"`
	// Host and Steward are the recorder's host and version.
	Host    string    `json:"host"`
	Steward string    `json:"steward"`
	Created time.Time `json:"created"` // when the segment was closed
}

func (h *Header) validate() error {
	switch {
	case h.Timeline.Cut == 0 || h.Timeline.Cluster != h.ClusterID:
		return fmt.Errorf("header: cluster %s on timeline %s", h.ClusterID, h.Timeline)
	case h.First < 1 || h.Last < h.First:
		return fmt.Errorf("header: revisions %d to %d", h.First, h.Last)
	case h.Events < int64(h.Last-h.First)+1:
		return fmt.Errorf("header: %d events for revisions %d to %d", h.Events, h.First, h.Last)
	}
	return nil
}
