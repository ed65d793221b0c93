package membership

import (
	"fmt"
	"strconv"
	"strings"

	"etcd-steward/internal/probe"
)

// ID identifies a member or a cluster. Its text is hexadecimal; etcdctl omits leading zeros.
type ID uint64

// String returns all digits.
func (id ID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(b []byte) error {
	v, err := strconv.ParseUint(string(b), 16, 64)
	if err != nil {
		return fmt.Errorf("member ID %q: %w", b, err)
	}
	*id = ID(v)
	return nil
}

// Spec is a member as a plan remembers it.
type Spec struct {
	ID         ID       `json:"id"`
	Name       string   `json:"name,omitempty"` // "" until it has started once
	PeerURLs   []string `json:"peer_urls"`
	ClientURLs []string `json:"client_urls,omitempty"`
	Learner    bool     `json:"learner,omitempty"`
}

func specOf(m probe.Member) Spec {
	return Spec{ID(m.ID), m.Name, m.PeerURLs, m.ClientURLs, m.Learner}
}

// String returns name, ID and URLs, so that members cannot be confused.
func (s Spec) String() string {
	name := s.Name
	if name == "" {
		name = "(never started)"
	}
	return fmt.Sprintf("%s (ID %s, %s)", name, s.ID, strings.Join(s.PeerURLs, ","))
}

// Short returns the name, or the ID of a member that has none.
func (s Spec) Short() string {
	if s.Name == "" {
		return "member " + s.ID.String()
	}
	return s.Name
}
