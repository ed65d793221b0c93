package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"
)

// pageSize is the most that S3 returns at once.
const pageSize = 1000

// pageGrowth is the factor by which short pages grow.
const pageGrowth = 16

// List implements Store. A listing of one page costs one request. Longer ones are read directory by
// directory, several at once (see listSpans).
func (s *s3Store) List(ctx context.Context, prefix, after string) iter.Seq2[Info, error] {
	return lister{s}.objects(ctx, prefix, after)
}

// A lister makes listings of a store's pages.
type lister struct{ pager }

func (s lister) objects(ctx context.Context, prefix, after string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		err := checkList(prefix, after)
		if err == nil {
			err = s.list(ctx, prefix, &ordered{last: after, yield: yield})
		}
		if err != nil && !errors.Is(err, errStopped) {
			yield(Info{}, err)
		}
	}
}

func (s lister) list(ctx context.Context, prefix string, o *ordered) error {
	if n := expectedCount(ctx); n > 0 {
		return s.pages(ctx, pageQuery{prefix: prefix, after: o.last, size: min(n, pageSize)}, o.give)
	}
	first, err := s.page(ctx, pageQuery{prefix: prefix, after: o.last})
	if err != nil {
		return err
	}
	if err := o.give(first.infos); err != nil || first.next == "" {
		return err
	}
	spans, err := s.spans(ctx, prefix, o.last)
	if err != nil {
		return err
	}
	if len(spans) < 2 {
		return s.pages(ctx, pageQuery{prefix: prefix, after: o.last}, o.give)
	}
	return s.listSpans(ctx, spans, o.last, o.give)
}

// pages passes on all pages of a listing.
func (s lister) pages(ctx context.Context, q pageQuery, give func([]Info) error) error {
	for {
		page, err := s.page(ctx, q)
		if err != nil {
			return err
		}
		if err := give(page.infos); err != nil || page.next == "" {
			return err
		}
		q.token, q.size = page.next, min(pageGrowth*q.size, pageSize)
	}
}

// errStopped means that the caller of List has stopped.
var errStopped = errors.New("stopped")

// ordered passes objects on, and verifies their order.
type ordered struct {
	last  string
	yield func(Info, error) bool
}

func (o *ordered) give(infos []Info) error {
	for _, info := range infos {
		switch {
		case validateKey(info.Key) != nil:
			continue // a directory, or not ours
		case info.Key <= o.last:
			err := fmt.Errorf("the store lists out of order: after %q", o.last)
			return &Error{Op: "list", Key: info.Key, Kind: Unsupported, Err: err}
		}
		o.last = info.Key
		if !o.yield(info, nil) {
			return errStopped
		}
	}
	return nil
}

func checkList(prefix, after string) error {
	if err := cmp.Or(validatePrefix(prefix), validatePrefix(after)); err != nil {
		return &Error{Op: "list", Key: prefix, Kind: Invalid, Err: err}
	}
	return nil
}

// pageQuery requests one page. Keys are relative to the store.
type pageQuery struct {
	prefix, after string
	token         string // of the previous page
	size          int    // 0 means pageSize
	directories   bool   // return the names of directories, not what they contain
}

type listPage struct {
	infos       []Info
	directories []string // with their slashes
	next        string   // continuation token; "" on the last page
}

func (s *s3Store) page(ctx context.Context, q pageQuery) (listPage, error) {
	if s.readsOldest(q.prefix) {
		return s.oldestPage(ctx, q)
	}
	base := s.base()
	in := &s3.ListObjectsV2Input{
		Bucket: &s.bucket, Prefix: aws.String(base + q.prefix),
		MaxKeys: aws.Int32(int32(cmp.Or(q.size, pageSize))),
		// Foreign keys may have characters that XML cannot represent.
		EncodingType: types.EncodingTypeUrl,
	}
	switch { // AWS ignores StartAfter beside a token, and S3Proxy refuses it
	case q.token != "":
		in.ContinuationToken = &q.token
	case q.after != "" && q.after >= q.prefix: // Garage lists nothing after a key before the prefix
		in.StartAfter = aws.String(base + q.after)
	}
	if q.directories {
		in.Delimiter = aws.String("/")
	}
	out, err := request(ctx, s, "list", q.prefix, s.client.ListObjectsV2, in)
	if err != nil {
		return listPage{}, err
	}
	page, err := readPage(out, base, q.after)
	if err == nil && aws.ToBool(out.IsTruncated) && (page.next == "" || page.next == q.token) {
		err = errors.New("the store's listing does not end")
	}
	if err != nil {
		return listPage{}, &Error{Op: "list", Key: q.prefix, Kind: Unsupported, Err: err}
	}
	return page, nil
}

// readPage returns the objects and directories below base that sort after a key. Not every server supports
// StartAfter.
func readPage(out *s3.ListObjectsV2Output, base, after string) (page listPage, err error) {
	relative := func(key *string) string {
		name := aws.ToString(key)
		if out.EncodingType == types.EncodingTypeUrl {
			decoded, bad := url.QueryUnescape(name)
			name, err = decoded, errors.Join(err, bad)
		}
		name, below := strings.CutPrefix(name, base)
		if !below || name <= after {
			return ""
		}
		return name
	}
	if aws.ToBool(out.IsTruncated) {
		page.next = aws.ToString(out.NextContinuationToken)
	}
	for _, o := range out.Contents {
		if key := relative(o.Key); key != "" {
			page.infos = append(page.infos, Info{
				Key: key, Size: aws.ToInt64(o.Size), ETag: aws.ToString(o.ETag),
				Modified: aws.ToTime(o.LastModified),
				Archived: o.StorageClass == "GLACIER" || o.StorageClass == "DEEP_ARCHIVE",
			})
		}
	}
	for _, p := range out.CommonPrefixes {
		if directory := relative(p.Prefix); directory != "" {
			page.directories = append(page.directories, directory)
		}
	}
	return page, err
}

const (
	// spanWorkers is how many directories are listed at once.
	spanWorkers = 4
	// spansWanted is how many spans are enough, and spanRequests bounds the cost of finding them.
	spansWanted  = 4 * spanWorkers
	spanRequests = 12
	// spanPages is how many pages of each span are read ahead: a day of segments at the default flush
	// interval.
	spanPages = 9
	// glance is how many entries tell whether a directory has only objects.
	glance = 50
)

// span is a part of the key space: a directory, or a single object that is known already.
type span struct {
	Info      // of the object; a directory's Key ends with a slash, and has nothing else
	leaf bool // cannot be divided
}

func (s span) isObject() bool { return !strings.HasSuffix(s.Key, "/") }

// spans divides what sorts after a key into directories, so that they can be listed at the same time. They do
// not overlap and sort like their keys, so the division is right for any content, if not always useful.
func (s lister) spans(ctx context.Context, prefix, after string) ([]span, error) {
	found, err := s.divide(ctx, prefix, after)
	if err != nil {
		return nil, err
	}
	for range spanRequests {
		i := slices.IndexFunc(found, func(sp span) bool { return !sp.leaf })
		if i < 0 || len(found) >= spansWanted {
			break
		}
		inside, err := s.divide(ctx, found[i].Key, after)
		if err != nil {
			return nil, err
		}
		if inside == nil {
			found[i].leaf = true
			continue
		}
		found = slices.Replace(found, i, i+1, inside...)
	}
	return found, nil
}

// divide returns what is in one directory; nil if it has no directories, or too much for one page.
func (s lister) divide(ctx context.Context, prefix, after string) ([]span, error) {
	page, err := s.page(ctx, pageQuery{prefix: prefix, directories: true, size: glance})
	if err == nil && page.next != "" && len(page.directories) > 0 {
		page, err = s.page(ctx, pageQuery{prefix: prefix, directories: true})
	}
	if err != nil || page.next != "" || len(page.directories) == 0 {
		return nil, err
	}
	var found []span
	for _, directory := range page.directories {
		// The directory that the key is in sorts before it. Servers disagree whether StartAfter includes it.
		if directory > after || strings.HasPrefix(after, directory) {
			found = append(found, span{Info: Info{Key: directory}})
		}
	}
	for _, info := range page.infos {
		if info.Key > after && validateKey(info.Key) == nil { // no marker of a directory
			found = append(found, span{Info: info, leaf: true})
		}
	}
	slices.SortFunc(found, func(a, b span) int { return strings.Compare(a.Key, b.Key) })
	return found, nil
}

// listSpans lists spans at the same time, and passes on their objects in order.
func (s lister) listSpans(ctx context.Context, spans []span, after string, give func([]Info) error) error {
	ctx, cancel := context.WithCancel(ctx)
	g, gctx := errgroup.WithContext(ctx)
	defer func() { cancel(); _ = g.Wait() }()
	g.SetLimit(spanWorkers + 1) // and the goroutine that starts them
	pages := make([]chan []Info, len(spans))
	for i := range pages {
		pages[i] = make(chan []Info, spanPages)
	}
	g.Go(func() error {
		for i, sp := range spans { // in order, so the next one to pass on always has a worker
			g.Go(func() error { return s.listSpan(gctx, sp, after, pages[i]) })
		}
		return nil
	})
	for i := 0; i < len(pages); {
		select {
		case infos, more := <-pages[i]:
			if !more {
				i++
			}
			if err := give(infos); err != nil {
				return err
			}
		case <-gctx.Done():
			if err := g.Wait(); err != nil {
				return err
			}
			return interrupted(ctx, "list", "")
		}
	}
	return nil
}

// listSpan sends a span's pages, and closes the channel only if they are complete.
func (s lister) listSpan(ctx context.Context, sp span, after string, pages chan<- []Info) error {
	send := func(infos []Info) error {
		select {
		case pages <- infos:
			return nil
		case <-ctx.Done():
			return interrupted(ctx, "list", sp.Key)
		}
	}
	var err error
	if sp.isObject() {
		err = send([]Info{sp.Info})
	} else {
		err = s.pages(ctx, pageQuery{prefix: sp.Key, after: after}, send)
	}
	if err == nil {
		close(pages)
	}
	return err
}
