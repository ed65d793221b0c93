package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// forgiveAfter is how many bytes must arrive after an interruption until it no longer counts. So retries are
// bounded, also for large objects.
const forgiveAfter = 1 << 20

// Get implements Store.
func (s *s3Store) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if err := checkKey("get", s.prefix, key); err != nil {
		return nil, err
	}
	return readRange(ctx, s, key, offset, length)
}

// A rangeStore answers requests for ranges over HTTP.
type rangeStore interface {
	Store
	// openRange requests a reader's bytes from off on, and gives it the response.
	openRange(r *objectReader) error
	again(ctx context.Context, f failure, made *tries) bool
}

func readRange(ctx context.Context, s rangeStore, key string, offset, length int64) (io.ReadCloser, error) {
	if offset < 0 {
		return nil, &Error{
			Op: "get", Key: key, Kind: Invalid,
			Err: fmt.Errorf("offset %d is negative", offset),
		}
	}
	if length == 0 {
		return emptyRange(ctx, s, key, offset, nil)
	}
	r := &objectReader{s: s, ctx: ctx, key: key, off: offset, end: -1}
	if length > 0 {
		r.end = offset + length
	}
	err := s.openRange(r)
	if httpStatus(err) == http.StatusRequestedRangeNotSatisfiable {
		return emptyRange(ctx, s, key, offset, err)
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// emptyRange returns a range without bytes, which HTTP cannot express: one of length 0, or at the object's
// end.
func emptyRange(ctx context.Context, s Store, key string, offset int64, cause error) (io.ReadCloser, error) {
	info, err := s.Head(ctx, key)
	switch {
	case err != nil:
		return nil, err
	case offset > info.Size:
		err = fmt.Errorf("offset %d is beyond the object's end at %d", offset, info.Size)
		return nil, &Error{Op: "get", Key: key, Kind: Invalid, Err: err}
	case offset < info.Size && cause != nil:
		return nil, cause
	}
	return http.NoBody, nil
}

// objectReader reads a range. If a response ends early, it continues with a new request.
type objectReader struct {
	s    rangeStore
	ctx  context.Context //nolint:containedctx // an io.Reader has nowhere else to take it from
	key  string
	etag string // of the first response: the object must not change in between
	off  int64  // next byte, from the object's start
	end  int64  // of the range; -1 until the first response if no length was requested

	modified, date time.Time // of the object and of the response
	listed         bool      // it exists, although it was denied

	body   io.ReadCloser
	breaks tries // interrupted responses since the last forgiveAfter bytes
	since  int64 // bytes since the last interruption
	broken error // with which the current response ended
	err    error // what every further Read returns
}

func (s *s3Store) openRange(r *objectReader) error {
	in := &s3.GetObjectInput{Bucket: &s.bucket, Key: s.object(r.key)}
	switch {
	case r.end >= 0:
		in.Range = aws.String(fmt.Sprintf("bytes=%d-%d", r.off, r.end-1))
	case r.off > 0:
		in.Range = aws.String(fmt.Sprintf("bytes=%d-", r.off))
	}
	if r.etag != "" {
		in.IfMatch = &r.etag
	}
	var out *s3.GetObjectOutput
	err := s.do(r.ctx, "get", r.key, tries{reached: r.etag != ""}, func() (err error) {
		out, err = s.getObject(r.ctx, r.key, in)
		return err
	})
	if errors.Is(err, Denied) && r.etag == "" {
		// Ceph denies a missing object to a role whose listings are limited to a prefix.
		switch there, unlisted := listed(r.ctx, s, r.key, nil); {
		case unlisted == nil && there.Key == "":
			return &Error{Op: "get", Key: r.key, Kind: NotFound}
		case unlisted == nil && !r.listed: // it may have been created in between
			r.listed = true
			return s.openRange(r)
		}
	}
	if err != nil {
		return err
	}
	if err := r.place(out.ContentLength, out.ContentRange); err != nil {
		_ = out.Body.Close()
		return &Error{Op: "get", Key: r.key, Kind: Unsupported, Err: err}
	}
	r.body, r.etag = out.Body, aws.ToString(out.ETag)
	r.modified = aws.ToTime(out.LastModified)
	r.date, _ = awsmiddleware.GetServerTime(out.ResultMetadata)
	return nil
}

// place checks that a response is the requested range, and sets where it ends.
func (r *objectReader) place(length *int64, contentRange *string) error {
	if length == nil || *length < 0 {
		return errors.New("the store answered without a length")
	}
	from := int64(0)
	if cr := aws.ToString(contentRange); cr != "" {
		var to int64
		if _, err := fmt.Sscanf(cr, "bytes %d-%d/", &from, &to); err != nil ||
			to-from+1 != *length {
			return fmt.Errorf("the store answered with the range %q of %d bytes", cr, *length)
		}
	}
	if from != r.off {
		return fmt.Errorf("the store answered from byte %d, not %d", from, r.off)
	}
	end := from + *length
	if r.etag != "" && end != r.end && contentRange != nil {
		return fmt.Errorf("the store answered until byte %d, not %d", end, r.end)
	}
	if r.end < 0 || end < r.end {
		r.end = end // the object ends there
	}
	return nil
}

// Read implements io.Reader.
func (r *objectReader) Read(p []byte) (int, error) {
	for r.err == nil {
		switch {
		case r.off == r.end:
			r.err = io.EOF
		case r.broken != nil:
			r.err, r.broken = r.resume(r.broken), nil
		default:
			n, err := r.body.Read(p[:min(int64(len(p)), r.end-r.off)])
			r.off += int64(n)
			r.since += int64(n)
			r.broken = err // matters only if bytes are missing
			if n > 0 || err == nil {
				return n, nil
			}
		}
	}
	return 0, r.err
}

// resume continues an interrupted response.
func (r *objectReader) resume(cause error) error {
	if r.since >= forgiveAfter {
		r.breaks = tries{}
	}
	r.since = 0
	_ = r.body.Close()
	if errors.Is(cause, io.EOF) {
		cause = io.ErrUnexpectedEOF
	}
	f := failure{
		kind: Unavailable, transient: r.etag != "",
		err: fmt.Errorf("response interrupted at byte %d of %d: %w", r.off, r.end, cause),
	}
	var err error
	if r.s.again(r.ctx, f, &r.breaks) {
		err = r.s.openRange(r)
	} else {
		err = f.error(r.ctx, "get", r.key, r.breaks.n)
	}
	if e, failed := errors.AsType[*Error](err); failed && !errors.Is(err, io.ErrUnexpectedEOF) {
		e.Err = fmt.Errorf("%w: %w", io.ErrUnexpectedEOF, e.Err)
	}
	return err
}

// Close implements io.Closer.
func (r *objectReader) Close() error {
	if r.err == nil {
		r.err = errors.New("read after close")
	}
	return r.body.Close()
}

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
