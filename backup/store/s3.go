package store

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"
)

// s3Store is a prefix in a bucket.
type s3Store struct {
	retrier
	client *s3.Client
	bucket string
	prefix string // without slashes at its ends, may be empty
	opts   S3Options
	limits RateLimits
	keys   *fileKeys
	region region

	dialect dialect
}

var _ Store = (*s3Store)(nil)

func openS3(ctx context.Context, bucket, prefix string, opts S3Options, limits RateLimits) (Store, error) {
	invalid := func(err error) error {
		return &Error{Op: "open", Kind: Invalid, Err: fmt.Errorf("s3 options: %w", err)}
	}
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, invalid(err)
	}
	transport, err := newTransport(opts, limits)
	if err != nil {
		return nil, &Error{Op: "open", Kind: Invalid, Err: err, Hint: hintCAFile.text()}
	}
	keys := &fileKeys{opts: opts, shared: awsFilesDigest()}
	cfg, err := loadAWSConfig(ctx, opts)
	if err != nil {
		return nil, err
	}
	if cfg.Region == "" {
		if opts.Endpoint == "" && cfg.BaseEndpoint == nil {
			return nil, invalid(errors.New("no region: set s3.region (or AWS_REGION)"))
		}
		cfg.Region = "us-east-1"
	}
	keys.source = lastResort(cfg, opts)
	cfg.Credentials = keys
	s := &s3Store{bucket: bucket, prefix: prefix, opts: opts, limits: limits, keys: keys}
	s.retrier = retrier{opts.Attempts, opts.BackoffMax, examine, keys.renew}
	s.region.next, s.region.fixed = transport, opts.Region != "" || opts.Endpoint == "" && cfg.BaseEndpoint == nil
	s.client = s3.NewFromConfig(cfg, func(o *s3.Options) { s3ClientOptions(o, opts, &s.region) },
		s3.WithAPIOptions(opts.Encryption.addTo, s.pinVersions))
	return s, nil
}

// loadAWSConfig reads AWS's variables and shared files.
func loadAWSConfig(ctx context.Context, opts S3Options) (aws.Config, error) {
	if err := checkAWSFiles(); err != nil {
		return aws.Config{}, &Error{Op: "open", Kind: BadCredentials, Err: err, Hint: hintAWSSettings.text()}
	}
	load := []func(*config.LoadOptions) error{
		config.WithLogger(logging.Nop{}), config.WithClientLogMode(0), config.WithAppID("etcd-steward"),
		config.WithRegion(opts.Region), config.WithSharedConfigProfile(opts.Profile),
		config.WithCredentialsCacheOptions(renewEarly),
	}
	if opts.AccessKeyID != "" {
		load = append(load, config.WithCredentialsProvider(
			credentials.NewStaticCredentialsProvider(opts.AccessKeyID, opts.SecretAccessKey,
				opts.SessionToken)))
	}
	// Credentials keep the SDK's own HTTP client: the store's CA file does not apply to STS or the metadata
	// service.
	cfg, err := config.LoadDefaultConfig(ctx, load...)
	if err != nil {
		err = fmt.Errorf("load the AWS configuration: %w", err)
		return cfg, &Error{Op: "open", Kind: BadCredentials, Err: err}
	}
	return cfg, nil
}

// s3ClientOptions sets every option that affects bytes or safety.
func s3ClientOptions(o *s3.Options, opts S3Options, r *region) {
	if opts.Endpoint != "" {
		o.BaseEndpoint = aws.String(opts.Endpoint)
	}
	o.UsePathStyle = opts.Endpoint != ""
	if opts.PathStyle != nil {
		o.UsePathStyle = *opts.PathStyle
	}
	o.HTTPClient = &http.Client{
		Transport: r,
		// A redirect means a wrong region or endpoint. Signed requests go only where the user sent them.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	// The SDK does not retry a 409, gives up for good when its quota is empty, and does not tell whether a
	// failed attempt may have been executed; see [retrier].
	o.Retryer = aws.NopRetryer{}
	// Checksums are sent in headers. The SDK's own go into trailers over TLS, which Ceph, R2 and others
	// reject.
	o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	// Readers check content hashes of their own; ranges have no checksum anyway.
	o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	o.DisableLogOutputChecksumValidationSkipped = true
	// Longer bodies wait until the server accepts them (100-continue), so that a refusal costs no upload.
	o.ContinueHeaderThresholdBytes = 1 << 20
	o.APIOptions = append(o.APIOptions, withoutAcceptEncoding)
	o.HTTPSignerV4 = r
}

// withoutAcceptEncoding keeps the SDK from sending and signing that header, which Google's front ends change
// before the signature is checked. The transport asks for no compression anyway.
func withoutAcceptEncoding(stack *middleware.Stack) error {
	_, _ = stack.Finalize.Remove("DisableAcceptEncodingGzip") // not every operation has it
	return nil
}

// String implements Store.
func (s *s3Store) String() string { return strings.TrimSuffix("s3://"+s.bucket+"/"+s.prefix, "/") }

// object returns the key in the bucket.
func (s *s3Store) object(key string) *string { return aws.String(joinKey(s.prefix, key)) }

// Head implements Store.
func (s *s3Store) Head(ctx context.Context, key string) (Info, error) {
	info, _, err := s.head(ctx, key)
	return info, err
}

// head also returns the ID of the Put that wrote the object, if it has one.
func (s *s3Store) head(ctx context.Context, key string) (Info, string, error) {
	if err := checkKey("head", s.prefix, key); err != nil {
		return Info{}, "", err
	}
	in := &s3.HeadObjectInput{Bucket: &s.bucket, Key: s.object(key), ChecksumMode: types.ChecksumModeEnabled}
	out, err := request(ctx, s, "head", key, s.client.HeadObject, in)
	if k := KindOf(err); k == Denied || k == Invalid {
		if err = s.explainHead(ctx, key, err); err == nil {
			out, err = request(ctx, s, "head", key, s.client.HeadObject, in)
		}
	}
	if errors.Is(err, Unreadable) {
		info, err := listed(ctx, s, key, err)
		return info, "", err
	}
	if err != nil {
		return Info{}, "", err
	}
	info := Info{
		Key: key, Size: aws.ToInt64(out.ContentLength), ETag: aws.ToString(out.ETag),
		Modified:    aws.ToTime(out.LastModified),
		SHA256:      fullSHA256(out),
		RetainUntil: aws.ToTime(out.ObjectLockRetainUntilDate),
	}
	return info, out.Metadata[putIDName], nil
}

// explainHead asks for one byte after a refused HEAD, as only the answer to a GET has an error code. In
// particular, a 404 may come from a server that is not S3, or lacks the bucket. It returns nil if the
// HEAD is worth repeating.
func (s *s3Store) explainHead(ctx context.Context, key string, refused error) error {
	r := &objectReader{s: s, ctx: ctx, key: key, end: 1}
	if e, failed := errors.AsType[*Error](s.openRange(r)); failed {
		e.Op = "head"
		return e
	}
	_ = r.body.Close() // created in the meantime, the keys were renewed, or only HEAD is refused
	if httpStatus(refused) == http.StatusNotFound {
		return &Error{Op: "head", Key: key, Kind: NotFound, Err: refused}
	}
	return nil
}

// listed describes an object by a listing, for roles that cannot read it. If there is none, it returns
// missing.
func listed(ctx context.Context, s Store, key string, missing error) (Info, error) {
	for info, err := range s.List(ctx, key, "") {
		if err != nil || info.Key == key {
			return info, err
		}
		break // the key itself would come first
	}
	return Info{}, missing
}

// fullSHA256 decodes a checksum of the whole object. It ignores checksums of part checksums ("…-3",
// COMPOSITE). Garage marks those only by the ETag.
func fullSHA256(out *s3.HeadObjectOutput) (sum [32]byte) {
	b, err := base64.StdEncoding.DecodeString(aws.ToString(out.ChecksumSHA256))
	hasParts := out.ChecksumType == types.ChecksumTypeComposite || strings.Contains(aws.ToString(out.ETag), "-")
	if err != nil || len(b) != len(sum) || hasParts {
		return sum
	}
	return [32]byte(b)
}

// retainUntil returns the lock that a Put with Retain requests.
func (s *s3Store) retainUntil(opts PutOptions) (types.ObjectLockMode, *time.Time) {
	if !opts.Retain || s.opts.ObjectLock.Mode == "" {
		return "", nil
	}
	until := time.Now().AddDate(0, 0, s.opts.ObjectLock.Days).UTC()
	return types.ObjectLockMode(strings.ToUpper(s.opts.ObjectLock.Mode)), &until
}

// Delete implements Store. It checks the lock first: in a bucket with versions, S3 answers every plain DELETE
// with success and only hides the object, even a locked one. There, old versions of a deleted object stay
// until a lifecycle rule removes them.
func (s *s3Store) Delete(ctx context.Context, key string) error {
	if err := checkKey("delete", s.prefix, key); err != nil {
		return err
	}
	until, err := s.lockOf(ctx, key)
	if err == nil && until.After(time.Now()) {
		err = fmt.Errorf("until %s", until.UTC().Format(time.RFC3339))
		return &Error{Op: "delete", Key: key, Kind: Locked, Err: err}
	}
	if err == nil {
		err = s.deleteUnchecked(ctx, key)
	}
	if errors.Is(err, NotFound) {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		e.Op = "delete"
	}
	return err
}

// lockOf returns when an object's lock ends. A role with the right to delete may lack the right to read, and
// have only s3:GetObjectRetention. Without either, the lock is unknown, and the store itself must refuse.
func (s *s3Store) lockOf(ctx context.Context, key string) (time.Time, error) {
	info, _, err := s.head(ctx, key)
	if !errors.Is(err, Denied) && !errors.Is(err, Unreadable) {
		return info.RetainUntil, err
	}
	out, err := request(ctx, s, "delete", key, s.client.GetObjectRetention,
		&s3.GetObjectRetentionInput{Bucket: &s.bucket, Key: s.object(key)})
	switch k := KindOf(err); {
	case err == nil && out.Retention != nil:
		return aws.ToTime(out.Retention.RetainUntilDate), nil
	case k == Interrupted, k == Unreachable, k == Unavailable:
		return time.Time{}, err
	}
	return time.Time{}, nil // no lock, no such object, or permission denied
}

// ProbeDelete deletes an object that must not exist, to learn whether that is Denied. Delete would not ask
// the server for it.
func ProbeDelete(ctx context.Context, st Store, key string) error {
	inner, innerKey := innermost(st, key)
	if s, ok := inner.(checkingDeleter); ok {
		return s.deleteUnchecked(ctx, innerKey)
	}
	return st.Delete(ctx, key)
}

func (s *s3Store) deleteUnchecked(ctx context.Context, key string) error {
	_, err := request(ctx, s, "delete", key, s.client.DeleteObject,
		&s3.DeleteObjectInput{Bucket: &s.bucket, Key: s.object(key)})
	if errors.Is(err, NotFound) {
		return nil
	}
	return err
}
