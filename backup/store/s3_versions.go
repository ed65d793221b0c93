package store

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"
)

// ReadsOldest reports whether a store was opened with [S3Options.Oldest].
func ReadsOldest(st Store) bool { return AbilitiesOf(st).ReadsOldest }

func (s *s3Store) readsOldest(key string) bool { return s.opts.Oldest != nil && s.opts.Oldest(key) }

// base returns the text before the store's keys in the bucket.
func (s *s3Store) base() string {
	if s.prefix == "" {
		return ""
	}
	return s.prefix + "/"
}

// pinVersions makes reads and links name the oldest version.
func (s *s3Store) pinVersions(stack *middleware.Stack) error {
	if s.opts.Oldest == nil {
		return nil
	}
	return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("steward:oldestVersion",
		func(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (
			out middleware.InitializeOutput, meta middleware.Metadata, err error,
		) {
			switch p := in.Parameters.(type) {
			case *s3.GetObjectInput:
				p.VersionId, err = s.oldestVersion(ctx, *p.Key)
			case *s3.HeadObjectInput:
				p.VersionId, err = s.oldestVersion(ctx, *p.Key)
			}
			if err != nil {
				return out, meta, err
			}
			return next.HandleInitialize(ctx, in)
		}), middleware.Before)
}

// oldestVersion returns the version to read of a key in the bucket; nil stands for the current one.
func (s *s3Store) oldestVersion(ctx context.Context, object string) (*string, error) {
	key := object[len(s.base()):]
	if !s.readsOldest(key) {
		return nil, nil
	}
	found, err := s.listVersions(ctx, pageQuery{prefix: key})
	if err != nil || len(found.chosen) == 0 || *found.chosen[0].Key != object {
		return nil, err
	}
	return found.chosen[0].VersionId, nil
}

// oldestPage is page for a listing that can have keys whose oldest version counts.
func (s *s3Store) oldestPage(ctx context.Context, q pageQuery) (listPage, error) {
	found, err := s.listVersions(ctx, q)
	if err != nil {
		return listPage{}, err
	}
	out := &s3.ListObjectsV2Output{
		CommonPrefixes: found.directories, IsTruncated: aws.Bool(found.next != ""),
		NextContinuationToken: &found.next,
	}
	for _, v := range found.chosen {
		out.Contents = append(out.Contents, types.Object{
			Key: v.Key, Size: v.Size, ETag: v.ETag, LastModified: v.LastModified,
			StorageClass: types.ObjectStorageClass(v.StorageClass),
		})
	}
	return readPage(out, s.base(), q.after)
}

// versionPage has one version of each key. Keys are those in the bucket.
type versionPage struct {
	chosen      []types.ObjectVersion
	directories []types.CommonPrefix
	next        string // the key after which the next page begins; "" on the last page
}

// listVersions returns a page that ends between two keys. S3 lists a key's versions from the newest on, and
// can end a response among them, so the last key of the first response is followed to its end.
func (s *s3Store) listVersions(ctx context.Context, q pageQuery) (page versionPage, err error) {
	in := &s3.ListObjectVersionsInput{
		Bucket: &s.bucket, Prefix: aws.String(s.base() + q.prefix), MaxKeys: aws.Int32(pageSize),
		EncodingType: types.EncodingTypeUrl, KeyMarker: optional(q.token),
	}
	if q.token == "" && q.after > q.prefix {
		in.KeyMarker = aws.String(s.base() + q.after)
	}
	if q.directories {
		in.Delimiter = aws.String("/")
	}
	oldest := func(key string) bool { return s.readsOldest(strings.TrimPrefix(key, s.base())) }
	for after := aws.ToString(in.KeyMarker); ; {
		out, err := s.requestVersions(ctx, q.prefix, in)
		if err != nil {
			return page, err
		}
		for _, v := range out.Versions {
			if *v.Key > after && (page.next == "" || *v.Key == page.next) {
				page.add(v, oldest(*v.Key))
			}
		}
		last, more := lastKey(out), aws.ToBool(out.IsTruncated)
		if page.next == "" {
			page.directories = slices.DeleteFunc(out.CommonPrefixes,
				func(p types.CommonPrefix) bool { return *p.Prefix <= after })
			if more && last > after {
				page.next = last
			}
		}
		if !more || page.next != "" && (last > page.next || !oldest(page.next)) {
			return page, nil
		}
		in.KeyMarker, in.VersionIdMarker = out.NextKeyMarker, out.NextVersionIdMarker
	}
}

// lastKey returns the highest key of a response. NextKeyMarker need not be one: MinIO appends its own state.
func lastKey(out *s3.ListObjectVersionsOutput) (last string) {
	for _, v := range out.Versions {
		last = max(last, *v.Key)
	}
	for _, m := range out.DeleteMarkers {
		last = max(last, *m.Key)
	}
	for _, p := range out.CommonPrefixes {
		last = max(last, *p.Prefix)
	}
	return last
}

func (p *versionPage) add(v types.ObjectVersion, oldest bool) {
	switch last := len(p.chosen) - 1; {
	case !oldest && !aws.ToBool(v.IsLatest):
	case last >= 0 && *p.chosen[last].Key == *v.Key:
		p.chosen[last] = v
	default:
		p.chosen = append(p.chosen, v)
	}
}

// requestVersions returns one response with decoded keys.
func (s *s3Store) requestVersions(ctx context.Context, prefix string, in *s3.ListObjectVersionsInput) (
	*s3.ListObjectVersionsOutput, error,
) {
	const op = "list versions of"
	out, err := request(ctx, s, op, prefix, s.client.ListObjectVersions, in)
	if e, failed := errors.AsType[*Error](err); failed && e.Kind == Denied {
		e.Hint = hintDataDenied.text()
	}
	if err != nil {
		return nil, err
	}
	decode := func(key *string) *string {
		name := aws.ToString(key)
		if out.EncodingType == types.EncodingTypeUrl {
			decoded, bad := url.QueryUnescape(name)
			name, err = decoded, cmp.Or(err, bad)
		}
		return &name
	}
	for i, v := range out.Versions {
		out.Versions[i].Key = decode(v.Key)
	}
	for i, m := range out.DeleteMarkers {
		out.DeleteMarkers[i].Key = decode(m.Key)
	}
	for i, p := range out.CommonPrefixes {
		out.CommonPrefixes[i].Prefix = decode(p.Prefix)
	}
	out.NextKeyMarker = decode(out.NextKeyMarker)
	switch next := *out.NextKeyMarker; {
	case !aws.ToBool(out.IsTruncated):
	case next == "", next == aws.ToString(in.KeyMarker) &&
		aws.ToString(out.NextVersionIdMarker) == aws.ToString(in.VersionIdMarker):
		err = errors.New("the store's listing does not end")
	}
	if err != nil {
		return nil, &Error{Op: op, Key: prefix, Kind: Unsupported, Err: err}
	}
	return out, nil
}
