package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
)

// metadataTimeout bounds each of the two requests to EC2's metadata service, which answers within
// milliseconds if there is one.
const metadataTimeout = 1200 * time.Millisecond

// renewEarly renews temporary keys before they can expire on a request's way.
func renewEarly(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = max(o.ExpiryWindow, time.Minute) }

// forgetKeys drops temporary keys that the store has refused, and reports whether it did. By the store's
// clock they may have expired already.
func (s *s3Store) forgetKeys(ctx context.Context, f failure) bool {
	source := s.client.Options().Credentials
	if role, ok := source.(*instanceRole); ok {
		source = role.next
	}
	cache, ok := source.(*aws.CredentialsCache)
	if _, fromStore := errors.AsType[*apiError](f.err); !ok || !fromStore {
		return false
	}
	keys, _ := cache.Retrieve(ctx)
	if keys.CanExpire {
		cache.Invalidate()
	}
	return keys.CanExpire
}

// lastResort replaces the last of the SDK's credential providers, EC2's metadata service: on other machines
// it fails after most of a minute, with an error that does not say what is missing.
func lastResort(cfg aws.Config, opts S3Options) aws.CredentialsProvider {
	cache, ok := cfg.Credentials.(*aws.CredentialsCache)
	if !ok || !cache.IsCredentialsProvider(&ec2rolecreds.Provider{}) {
		return cfg.Credentials
	}
	client := imds.NewFromConfig(cfg, func(o *imds.Options) {
		o.HTTPClient = &http.Client{Timeout: metadataTimeout, Transport: &http.Transport{}}
		o.Retryer = aws.NopRetryer{}
	})
	role := ec2rolecreds.New(func(o *ec2rolecreds.Options) { o.Client = client })
	return &instanceRole{next: aws.NewCredentialsCache(role, renewEarly), profile: opts.Profile}
}

// instanceRole gets keys from the role of an EC2 instance.
type instanceRole struct {
	next    *aws.CredentialsCache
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
