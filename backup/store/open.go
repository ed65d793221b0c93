package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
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

// location is a parsed store URL: a directory, or a prefix in a bucket.
type location struct {
	dir            string // absolute and clean; "" for a bucket
	bucket, prefix string
	inAzure        bool // the bucket is a container
}

// prefixMax leaves room for the keys of a repository below a prefix in a bucket.
const prefixMax = keyMax - 384

// bucketName matches what S3 servers accept, also the names of AWS's early days.
var bucketName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

const bucketMax = 255

const wantURL = "want s3://bucket/prefix, az://container/prefix, or the absolute path of a directory"

// CheckURL returns an error for the same malformed store URLs as Open.
func CheckURL(text string) error {
	_, err := parseURL(text)
	return err
}

// Directory returns the path of the directory that a store URL names; "" for another URL.
func Directory(text string) string {
	l, _ := parseURL(text)
	return l.dir
}

func parseURL(text string) (location, error) {
	if filepath.IsAbs(text) {
		if strings.ContainsRune(text, 0) {
			return location{}, errors.New("path contains a NUL byte")
		}
		return location{dir: filepath.Clean(text)}, nil
	}
	u, err := url.Parse(text)
	if err != nil {
		// url.Error repeats the text, which may have a password.
		if reason, ok := errors.AsType[*url.Error](err); ok {
			err = reason.Err
		}
		return location{}, fmt.Errorf("%w: %s", err, wantURL)
	}
	if hasExtras(u) {
		return location{}, errors.New("credentials, queries and fragments are not allowed: " + wantURL)
	}
	switch {
	case u.Scheme == "file" && u.Host == "" && filepath.IsAbs(u.Path):
		return location{dir: filepath.Clean(u.Path)}, nil
	case u.Scheme == "s3" && u.Opaque == "":
		return bucketLocation(u)
	case u.Scheme == "az" && u.Opaque == "":
		return containerLocation(u)
	}
	return location{}, fmt.Errorf("%q: %s", text, wantURL)
}

// hasExtras reports whether a URL has parts that no URL of a store or server has.
func hasExtras(u *url.URL) bool {
	return u.User != nil || u.RawQuery != "" || u.ForceQuery || u.Fragment != ""
}

func bucketLocation(u *url.URL) (location, error) {
	l := location{bucket: u.Host, prefix: strings.Trim(u.Path, "/")}
	switch {
	case l.bucket == "":
		return l, errors.New("no bucket: " + wantURL)
	case u.Port() != "":
		return l, fmt.Errorf("%s is a server, not a bucket: the server belongs in s3.endpoint", u.Host)
	case len(l.bucket) > bucketMax || !bucketName.MatchString(l.bucket):
		return l, fmt.Errorf("invalid bucket name %q", l.bucket)
	case len(l.prefix) > prefixMax:
		return l, fmt.Errorf("the prefix has %d bytes, more than %d", len(l.prefix), prefixMax)
	case l.prefix == "":
		return l, nil
	}
	return l, validateKey(l.prefix)
}

// containerName matches the names of Azure's containers, whatever their length.
var containerName = regexp.MustCompile(`^[a-z0-9]+(-[a-z0-9]+)*$`)

func containerLocation(u *url.URL) (location, error) {
	if len(u.Host) < 3 || len(u.Host) > 63 || !containerName.MatchString(u.Host) {
		return location{}, fmt.Errorf(
			"invalid container name %q: want 3 to 63 of a-z, 0-9 and -; the account belongs in azure.account", u.Host)
	}
	l, err := bucketLocation(u)
	l.inAzure = true
	return l, err
}

// CheckEndpoint returns an error for a URL that cannot be an S3 server's. The error does not repeat the URL,
// which may have a password.
func CheckEndpoint(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || hasExtras(u) {
		return errors.New("want a URL such as https://s3.example.org, without credentials")
	}
	if port := u.Port(); port != "" {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return fmt.Errorf("invalid port %s", port)
		}
	}
	return nil
}
