package store

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"

	"etcd-steward/internal/input"
)

// metadataTimeout bounds each of the two requests to EC2's metadata service, which answers within
// milliseconds if there is one.
const metadataTimeout = 1200 * time.Millisecond

// metadataAttempts bounds each request to a metadata service that is busy. The pauses are at most a second.
const metadataAttempts = 4

// renewAhead is how long before their end temporary keys are renewed, so that none expires on a request's
// way.
const renewAhead = time.Minute

func renewEarly(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = max(o.ExpiryWindow, renewAhead) }

// renewPause is how long old keys are used after a failed renewal, which the SDK has already repeated.
const renewPause = 5 * time.Second

// lastingKeys uses temporary keys for the rest of their life if they cannot be renewed in time.
type lastingKeys struct {
	cache *aws.CredentialsCache

	mu     sync.Mutex
	last   aws.Credentials // Expires is the time of their renewal
	failed time.Time
	// renewable stays set after forget, for other requests that were refused with the same keys.
	renewable bool
}

// Retrieve implements aws.CredentialsProvider.
func (k *lastingKeys) Retrieve(ctx context.Context) (aws.Credentials, error) {
	k.mu.Lock()
	old, paused := k.last, time.Since(k.failed) < renewPause
	k.mu.Unlock()
	isValid := func() bool { return old.CanExpire && time.Since(old.Expires) < renewAhead }
	if paused && isValid() {
		return old, nil
	}
	keys, err := k.cache.Retrieve(ctx)
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case err == nil:
		k.last = keys
	case isValid() && ctx.Err() == nil:
		k.failed = time.Now()
		return old, nil
	}
	return keys, err
}

// forget drops keys that are temporary or come from a program, and reports whether there were any.
func (k *lastingKeys) forget() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.renewable = k.renewable || k.last.CanExpire || k.last.Source == processcreds.ProviderName
	if k.renewable {
		k.last = aws.Credentials{}
		k.cache.Invalidate()
	}
	return k.renewable
}

// lastResort replaces the last of the SDK's credential providers, EC2's metadata service: on other machines
// it fails after most of a minute, with an error that does not say what is missing.
func lastResort(cfg aws.Config, opts S3Options) aws.CredentialsProvider {
	cache, ok := cfg.Credentials.(*aws.CredentialsCache)
	switch {
	case !ok:
		return cfg.Credentials
	case !cache.IsCredentialsProvider(&ec2rolecreds.Provider{}):
		return &lastingKeys{cache: cache}
	}
	client := imds.NewFromConfig(cfg, func(o *imds.Options) {
		o.HTTPClient = &http.Client{Timeout: metadataTimeout, Transport: &http.Transport{}}
		o.Retryer = retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts, o.RateLimiter = metadataAttempts, ratelimit.None
			o.Retryables = []retry.IsErrorRetryable{retry.IsErrorRetryableFunc(retriesMetadata)}
		})
	})
	role := ec2rolecreds.New(func(o *ec2rolecreds.Options) { o.Client = client })
	keys := &lastingKeys{cache: aws.NewCredentialsCache(role, renewEarly)}
	return &instanceRole{next: keys, profile: opts.Profile}
}

// retriesMetadata repeats a request only if a service has answered: other machines must fail quickly. Status
// 401 follows a request for a token that was throttled.
func retriesMetadata(err error) aws.Ternary {
	status := httpStatus(err)
	return aws.BoolTernary(isBusy(status, nil) || status == http.StatusUnauthorized)
}

// instanceRole gets keys from the role of an EC2 instance.
type instanceRole struct {
	next    *lastingKeys
	profile string
	found   atomic.Bool // it has had keys before, so this is an EC2 instance
}

// Retrieve implements aws.CredentialsProvider.
func (r *instanceRole) Retrieve(ctx context.Context) (aws.Credentials, error) {
	keys, err := r.next.Retrieve(ctx)
	switch {
	case err == nil:
		r.found.Store(true)
		return keys, nil
	case r.found.Load(), ctx.Err() != nil:
		return keys, err
	case retriesMetadata(err).Bool():
		return keys, &Error{Op: "open", Kind: Unavailable, Err: fmt.Errorf("EC2's metadata service: %w", err)}
	}
	return keys, &Error{
		Op: "open", Kind: BadCredentials, Err: errors.New(r.places()),
		Hint: hintNoKeys.text(),
	}
}

// places says where the SDK looked for keys.
func (r *instanceRole) places() string {
	profile := cmp.Or(r.profile, os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"), "default")
	file := cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename())
	return fmt.Sprintf(
		"no S3 keys found: not in the configuration, not in AWS_ACCESS_KEY_ID, not in %s (profile %s), "+
			"and this is not an EC2 instance with a role", file, profile)
}

// renewedWithin is how long after a renewal a refused request may still have been signed with the old keys.
const renewedWithin = time.Minute

// fileKeys follows the files from which keys come, which the SDK reads only once.
type fileKeys struct {
	mu      sync.Mutex
	source  aws.CredentialsProvider
	opts    S3Options         // with the static keys of source
	shared  [sha256.Size]byte // of AWS's shared files, when source was made
	renewed time.Time
}

// Retrieve implements aws.CredentialsProvider.
func (k *fileKeys) Retrieve(ctx context.Context) (aws.Credentials, error) {
	return k.current().Retrieve(ctx)
}

func (k *fileKeys) current() aws.CredentialsProvider {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.source
}

// renew reports whether a request that has failed would now be signed with other keys. Keys are revoked by
// deleting them, or by taking their rights away.
func (k *fileKeys) renew(ctx context.Context, f failure) bool {
	if f.kind != BadCredentials && f.kind != Denied {
		return false
	}
	if k.reread(ctx) {
		return true
	}
	// By the store's clock, temporary keys may have expired already.
	source := k.current()
	if role, ok := source.(*instanceRole); ok {
		source = role.next
	}
	keys, ok := source.(*lastingKeys)
	_, fromStore := errors.AsType[*apiError](f.err)
	return ok && fromStore && f.kind == BadCredentials && keys.forget()
}

// reread takes over the keys of files that have changed, and reports whether that has happened just now.
// While a file is unreadable or half written, the old keys stay.
func (k *fileKeys) reread(ctx context.Context) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	opts, shared, changed := k.opts, k.shared, false
	if opts.AccessKeyID == "" {
		shared = awsFilesDigest()
		changed = shared != k.shared
	} else {
		changed = opts.readKeyFiles()
	}
	if changed {
		cfg, err := loadAWSConfig(ctx, opts)
		if err != nil {
			return false
		}
		k.source = lastResort(cfg, opts)
		k.opts, k.shared = opts, shared
		k.renewed = time.Now()
	}
	return time.Since(k.renewed) < renewedWithin
}

// readKeyFiles reports whether the files are readable, and have other keys.
func (o *S3Options) readKeyFiles() (changed bool) {
	for _, file := range []struct {
		path string
		key  *string
	}{
		{o.KeyFiles.AccessKeyID, &o.AccessKeyID},
		{o.KeyFiles.SecretAccessKey, &o.SecretAccessKey},
		{o.KeyFiles.SessionToken, &o.SessionToken},
	} {
		if file.path == "" || input.IsPipe(file.path) {
			continue
		}
		line, err := input.ReadLine(file.path)
		if err != nil {
			return false
		}
		line = strings.TrimSpace(line)
		changed = changed || line != *file.key
		*file.key = line
	}
	return changed
}

// uncachedSigner derives a signing key for each request. The SDK's signer keeps that key for a day, by the ID
// alone, and so ignores a new secret for the same ID.
type uncachedSigner struct{}

// SignHTTP implements s3.HTTPSignerV4.
func (uncachedSigner) SignHTTP(ctx context.Context, keys aws.Credentials, r *http.Request,
	payloadHash, service, region string, at time.Time, options ...func(*v4.SignerOptions),
) error {
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }) // as S3's default
	return signer.SignHTTP(ctx, keys, r, payloadHash, service, region, at, options...)
}
