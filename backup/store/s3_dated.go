package store

import (
	"context"
	"io"
	"time"
)

// Dated is an object's content, with what the same answer says about it.
type Dated struct {
	io.ReadCloser
	Info
	// Now is the answer's Date, in whole seconds; zero without one. A proxy may have set it by another clock.
	Now time.Time
}

// GetDated does a Get and a Head in one request. It returns nil if the store cannot.
func GetDated(ctx context.Context, st Store, key string) (*Dated, error) {
	if !AbilitiesOf(st).Dated {
		return nil, nil
	}
	body, err := st.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	r, ok := body.(*objectReader)
	if !ok || r.etag == "" || r.modified.IsZero() {
		return nil, body.Close()
	}
	return &Dated{r, Info{Key: key, Size: r.end, ETag: r.etag, Modified: r.modified}, r.date}, nil
}
