package memstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"

	"etcd-steward/backup/store"
	"etcd-steward/integration/storetest"
)

type client struct {
	bucket *Bucket
	link   Link
	direct bool
}

// Client returns a store that reaches the bucket through a link. Without one, requests take no time.
func (b *Bucket) Client(link Link) store.Store { return &client{bucket: b, link: link} }

// Direct returns a store whose requests take no time and have no faults, for an observer.
func (b *Bucket) Direct() store.Store { return &client{bucket: b, direct: true} }

func (c *client) String() string { return "memory://simulation" + c.bucket.o.Name }

func (c *client) Put(ctx context.Context, key string, src store.Source, opts store.PutOptions) (store.Info,
	error,
) {
	r := request{"put", key, opts.IfAbsent || opts.IfMatch != ""}
	if src.Reader == nil || src.Size < store.Unknown || opts.IfAbsent && opts.IfMatch != "" {
		return store.Info{}, r.fail(store.Invalid, errors.New("invalid source or conditions"))
	}
	data := bytes.NewBuffer(make([]byte, 0, max(src.Size, 0)+bytes.MinRead))
	if _, err := data.ReadFrom(src.Reader); err != nil {
		return store.Info{}, r.fail(store.SourceFailed, err)
	}
	o := newObject(key, data.Bytes())
	if src.Size != store.Unknown && src.Size != o.info.Size ||
		src.SHA256 != [32]byte{} && src.SHA256 != o.info.SHA256 {
		return store.Info{}, r.fail(store.Damaged, errors.New("the source is not the announced one"))
	}
	if err := c.send(ctx, r, func() store.Kind { return c.bucket.write(o, opts) }); err != nil {
		return store.Info{}, err
	}
	return o.info, nil
}

func (c *client) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	r := request{op: "get", key: key}
	var data []byte
	err := c.send(ctx, r, func() store.Kind {
		info, whole, found := c.bucket.read(key)
		switch {
		case !found:
			return store.NotFound
		case offset < 0 || offset > info.Size:
			return store.Invalid
		}
		if data = whole[offset:]; length >= 0 {
			data = data[:min(length, int64(len(data)))]
		}
		return ""
	})
	if cut, ok := errors.AsType[cutError](err); ok && len(data) > 0 {
		return storetest.CutAfter(&body{bytes.NewReader(data)}, int64(cut.share*float64(len(data))),
			r.fail(store.Unreachable, io.ErrUnexpectedEOF)), nil
	}
	if err != nil {
		return nil, err
	}
	return &body{bytes.NewReader(data)}, nil
}

// body fails once it is closed.
type body struct{ r io.Reader }

func (b *body) Read(p []byte) (int, error) {
	if b.r == nil {
		return 0, fs.ErrClosed
	}
	return b.r.Read(p)
}

func (b *body) Close() error {
	b.r = nil
	return nil
}

func (c *client) Head(ctx context.Context, key string) (info store.Info, err error) {
	if err := c.send(ctx, request{op: "head", key: key}, func() store.Kind {
		var found bool
		if info, _, found = c.bucket.read(key); !found {
			return store.NotFound
		}
		return ""
	}); err != nil {
		return store.Info{}, err
	}
	return info, nil
}

func (c *client) List(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
	return func(yield func(store.Info, error) bool) {
		var all []store.Info
		err := c.send(ctx, request{op: "list", key: prefix}, func() store.Kind {
			all = c.bucket.list(prefix, after)
			return ""
		})
		if err != nil {
			cut, _ := errors.AsType[cutError](err)
			all = all[:int(cut.share*float64(len(all)))]
		}
		for _, info := range all {
			if !yield(info, nil) {
				return
			}
		}
		if err != nil {
			yield(store.Info{}, err)
		}
	}
}

func (c *client) Delete(ctx context.Context, key string) error {
	return c.send(ctx, request{op: "delete", key: key}, func() store.Kind {
		c.bucket.remove(key)
		return ""
	})
}
