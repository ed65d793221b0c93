package store

import (
	"context"
	"time"
)

// Abilities is for [AbilitiesOf].
func (s *s3Store) Abilities() Abilities {
	can := AbilitiesOfURL(s.String())
	can.ReadsOldest = s.opts.Oldest != nil
	return can
}

// Abilities is for [AbilitiesOf].
func (s *fileStore) Abilities() Abilities { return AbilitiesOfURL(s.root) }

// The operations beyond Store, which only some stores have.
type (
	prober interface {
		probe(ctx context.Context, key string, caps *Capabilities) error
	}
	pager interface {
		page(ctx context.Context, q pageQuery) (listPage, error)
	}
	linker interface {
		links(ctx context.Context, keys []string, valid time.Duration) (map[string]string, error)
	}
	// A checkingDeleter's Delete looks at the object first, and deleteUnchecked does not.
	checkingDeleter interface {
		deleteUnchecked(ctx context.Context, key string) error
	}
)
