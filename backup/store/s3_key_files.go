package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"etcd-steward/internal/input"
)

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
