package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// Config has the location of a store, and access to it.
type Config struct {
	// URL is s3://bucket/prefix, file:///absolute/path, or an absolute path alone. Only steward's own
	// configuration can give access to az://container/prefix.
	URL    string
	S3     S3Options
	Azure  AzureOptions // for az:// URLs
	Limits RateLimits
}

// S3Options are for s3:// URLs; the zero value is AWS with the SDK's own credential chain (environment,
// shared profile, web identity, instance role) and region.
type S3Options struct {
	Endpoint  string // URL of the server; "" means AWS
	Region    string // "" means the SDK's chain, then us-east-1; an Endpoint's refusal corrects both
	PathStyle *bool  // endpoint/bucket/key instead of bucket.endpoint/key; nil means if Endpoint is set
	CAFile    string // PEM; replaces the system's authorities for this store
	InlineCA  []byte // the same as text, which applies without a CAFile

	Profile         string // of the shared AWS config files
	AccessKeyID     string // static credentials, if set
	SecretAccessKey string
	SessionToken    string
	KeyFiles        KeyFiles // where the static credentials come from, if they are to be renewed

	// Links lead to objects that these credentials may not be allowed to read, by key; see LinksTo.
	Links map[string]string

	ObjectLock ObjectLock
	Encryption Encryption

	// Oldest selects the keys that are listed and read in their oldest version, even if they were deleted.
	// If it rejects a prefix, it must reject all keys with that prefix. Each such read costs a listing too.
	Oldest func(key string) bool

	PartSize     int64         // of multipart uploads; 0 means 8 MiB; the minimum is 5 MiB
	SinglePutMax int64         // the longest object that is sent in one request; 0 means 5 GiB
	StallTimeout time.Duration // of a connection without traffic in either direction; 0 means 2 min
	Attempts     int           // per request, the first included; 0 means 10
	BackoffMax   time.Duration // between attempts; 0 means 10 s

	// Transport wraps the HTTP transport, if set. Tests inject faults with it.
	Transport func(http.RoundTripper) http.RoundTripper
}

// KeyFiles are the paths of files with one line each. They are read again if the store refuses a request.
type KeyFiles struct{ AccessKeyID, SecretAccessKey, SessionToken string }

// ObjectLock is the retention that a Put with Retain requests.
type ObjectLock struct {
	Mode string // governance, compliance, or "" for none
	Days int
}

// String omits the secrets.
func (o S3Options) String() string {
	return fmt.Sprintf("endpoint=%q region=%q ca_file=%q profile=%q access_key_id=%q", o.Endpoint, o.Region,
		o.CAFile, o.Profile, o.AccessKeyID)
}

// GoString is String, so that %#v prints no secrets either.
func (o S3Options) GoString() string { return o.String() }

// Open returns the store of cfg. A directory must exist. Nothing is sent to S3 yet: problems with a bucket
// show in Probe, or at the first operation.
func Open(ctx context.Context, cfg Config) (Store, error) {
	at, err := parseURL(cfg.URL)
	switch {
	case err != nil:
		return nil, &Error{Op: "open", Kind: Invalid, Err: fmt.Errorf("store URL: %w", err)}
	case at.inAzure:
		return openAzure(at, cfg)
	case at.dir == "":
		return openS3(ctx, at.bucket, at.prefix, cfg.S3, cfg.Limits)
	case cfg.S3.ObjectLock != (ObjectLock{}):
		return nil, &Error{
			Op: "open", Kind: Unsupported,
			Err: fmt.Errorf("%s: a directory cannot lock objects; object_lock needs an s3:// store", cfg.URL),
		}
	}
	return openFile(at.dir, cfg.Limits)
}

func (o S3Options) withDefaults() (S3Options, error) {
	o.PartSize = cmp.Or(o.PartSize, 8<<20)
	o.SinglePutMax = cmp.Or(o.SinglePutMax, 5<<30)
	o.StallTimeout = cmp.Or(o.StallTimeout, 2*time.Minute)
	o.BackoffMax = cmp.Or(o.BackoffMax, 10*time.Second)
	o.Attempts = cmp.Or(o.Attempts, 10)
	switch {
	case o.PartSize < 5<<20:
		return o, fmt.Errorf("part size %d is below S3's minimum of 5 MiB", o.PartSize)
	case o.SinglePutMax < 0 || o.SinglePutMax > 5<<30:
		return o, fmt.Errorf("single put maximum %d is not between 0 and 5 GiB", o.SinglePutMax)
	case (o.AccessKeyID == "") != (o.SecretAccessKey == ""):
		return o, errors.New("an access key ID and a secret access key go together")
	case o.Attempts < 1 || o.StallTimeout < 0 || o.BackoffMax < 0:
		return o, errors.New("attempts and timeouts must be positive")
	}
	if o.Endpoint != "" {
		if err := CheckEndpoint(o.Endpoint); err != nil {
			return o, fmt.Errorf("endpoint: %w", err)
		}
	}
	return o, cmp.Or(o.ObjectLock.validate(), o.Encryption.Check())
}

func (l ObjectLock) validate() error {
	switch {
	case l == ObjectLock{}:
	case l.Mode == "":
		return fmt.Errorf("object lock: %d days but no mode", l.Days)
	case l.Mode != "governance" && l.Mode != "compliance":
		return fmt.Errorf("object lock mode %q: want governance or compliance", l.Mode)
	case l.Days < 1 || l.Days > 36500:
		return fmt.Errorf("object lock: %d days is not between 1 and 36500", l.Days)
	}
	return nil
}
