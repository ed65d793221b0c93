package store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	mrand "math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"etcd-steward/internal/wait"
)

// answer says whether a store supports something.
type answer string

// The answers. An unknown one could not be determined, mostly because this role lacks the right.
const (
	Yes     answer = "yes"
	No      answer = "NO"
	unknown answer = "unknown"
)

func yesIf(ok bool) answer {
	if ok {
		return Yes
	}
	return No
}

// Capabilities is what a store supports, as far as a probe with these credentials could determine.
type Capabilities struct {
	Store          string // its URL
	Exclusive      answer // IfAbsent is honoured
	ExclusiveParts answer // and for multipart uploads; Yes where there are none
	CompareAndSwap answer // IfMatch is honoured
	Checksum       answer // Head returns the SHA-256 that was stored
	Versioning     answer // the store keeps overwritten and deleted versions
	ObjectLock     answer // objects can be locked
	DefaultLock    string // the bucket's own default, e.g. "governance 30 d"
	ConfiguredLock string // what Puts with Retain request
}

// Unconditional reports whether the store was seen to reject or to ignore conditional writes.
func (c Capabilities) Unconditional() bool { return c.Exclusive == No || c.CompareAndSwap == No }

// String returns one line for the log.
func (c Capabilities) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: exclusive create %s", c.Store, c.Exclusive)
	switch {
	case c.Exclusive == Yes && c.ExclusiveParts == Yes:
		b.WriteString(" (also multipart)")
	case c.Exclusive == Yes:
		fmt.Fprintf(&b, " (multipart: %s)", c.ExclusiveParts)
	}
	fmt.Fprintf(&b, ", compare-and-swap %s, SHA-256 %s, versioning %s, object lock %s",
		c.CompareAndSwap, c.Checksum, onOff(c.Versioning), onOff(c.ObjectLock))
	if c.DefaultLock != "" {
		fmt.Fprintf(&b, " (bucket default %s)", c.DefaultLock)
	}
	if c.ConfiguredLock != "" {
		fmt.Fprintf(&b, ", snapshots locked %s", c.ConfiguredLock)
	}
	return b.String()
}

func onOff(a answer) string { return cmp.Or(map[answer]string{Yes: "on", No: "off"}[a], string(a)) }

// String returns, for example, "governance 30 d", or "" for no lock.
func (l ObjectLock) String() string {
	if l.Mode == "" {
		return ""
	}
	return fmt.Sprintf("%s %d d", strings.ToLower(l.Mode), l.Days)
}

// Probe tests what a store supports on one small object, which it overwrites and leaves. It needs the right
// to put key. It returns an error if not even that works. Several probes of one key may run at once.
func Probe(ctx context.Context, s Store, key string) (Capabilities, error) {
	caps := Capabilities{
		Store: s.String(), Exclusive: unknown, ExclusiveParts: unknown, CompareAndSwap: unknown,
		Checksum: unknown, Versioning: unknown, ObjectLock: unknown,
	}
	if _, err := probePut(ctx, s, key, PutOptions{}); err != nil {
		return caps, err
	}
	_, err := probePut(ctx, s, key, PutOptions{IfAbsent: true})
	if err != nil && !errors.Is(err, Exists) && !errors.Is(err, Unsupported) {
		return caps, err
	}
	caps.Exclusive = yesIf(errors.Is(err, Exists))
	if caps.CompareAndSwap, err = probeSwap(ctx, s, key); err != nil {
		return caps, err
	}
	if info, err := s.Head(ctx, key); err == nil {
		caps.Checksum = yesIf(info.SHA256 != [32]byte{})
	}
	inner, key := innermost(s, key)
	if p, ok := inner.(prober); ok {
		err = p.probe(ctx, key, &caps)
	}
	return caps, err
}

// probe knows that a directory has neither parts nor versions nor locks.
//
//nolint:unparam // it implements prober
func (s *fileStore) probe(_ context.Context, _ string, caps *Capabilities) error {
	caps.ExclusiveParts, caps.Versioning, caps.ObjectLock = Yes, No, No
	return nil
}

// innermost returns the store inside wrappers, and its name for a key. A wrapper that changes keys has a
// method InnerKey.
func innermost(s Store, key string) (Store, string) {
	for {
		w, ok := s.(interface{ Unwrap() Store })
		if !ok {
			return s, key
		}
		if scope, ok := s.(interface{ InnerKey(string) string }); ok {
			key = scope.InnerKey(key)
		}
		s = w.Unwrap()
	}
}

// probingKey marks the context of a probe's Put, which must pass through wrappers.
type probingKey struct{}

func probePut(ctx context.Context, s Store, key string, opts PutOptions) (Info, error) {
	text := []byte("etcd-steward tests what this store supports: " + rand.Text() + "\n")
	return s.Put(context.WithValue(ctx, probingKey{}, true), key, Source{
		Reader: bytes.NewReader(text), Size: int64(len(text)), SHA256: sha256.Sum256(text),
	}, opts)
}

// probeSwap tries a swap with a wrong ETag, which must fail, and one with the right ETag, which must succeed.
// It repeats them if another probe interferes.
func probeSwap(ctx context.Context, s Store, key string) (answer, error) {
	_, err := probePut(ctx, s, key, PutOptions{IfMatch: `"00000000000000000000000000000000"`})
	switch {
	case err == nil, errors.Is(err, Unsupported):
		return No, nil
	case !errors.Is(err, Changed):
		return unknown, err
	}
	for try := range 8 {
		before, err := probePut(ctx, s, key, PutOptions{})
		if err != nil {
			return unknown, err
		}
		_, err = probePut(ctx, s, key, PutOptions{IfMatch: before.ETag})
		if err == nil {
			return Yes, nil
		}
		if errors.Is(err, Unsupported) {
			return No, nil
		}
		if !errors.Is(err, Changed) {
			return unknown, err
		}
		if now, err := s.Head(ctx, key); err == nil && now.ETag == before.ETag {
			return No, nil
		}
		// Let the other probe finish.
		if wait.Sleep(ctx, mrand.N(10*time.Millisecond<<try)) != nil { //nolint:gosec // jitter, not secrecy
			return unknown, interrupted(ctx, "probe", key)
		}
	}
	return unknown, nil
}

// ProbePaging tests a listing of several pages, which a new repository would need only after hours. It puts
// three small objects whose keys begin with key, and leaves them, since another host may be listing them.
func ProbePaging(ctx context.Context, s Store, key string) error {
	inner, prefix := innermost(s, key+".page")
	bucket, ok := inner.(pager)
	if !ok {
		return nil
	}
	for _, n := range []string{"1", "2", "3"} {
		if _, err := probePut(ctx, s, key+".page"+n, PutOptions{}); err != nil {
			return err
		}
	}
	want, got := []string{prefix + "2", prefix + "3"}, []string(nil)
	q := pageQuery{prefix: prefix, after: prefix + "1", size: 1}
	for range len(want) + 2 { // a server may ignore StartAfter, and end with an empty page
		page, err := bucket.page(ctx, q)
		if err != nil {
			return fmt.Errorf("list in several pages: %w", err)
		}
		for _, info := range page.infos {
			got = append(got, info.Key)
		}
		if q.token = page.next; q.token == "" {
			break
		}
	}
	if q.token != "" || !slices.Equal(got, want) {
		err := errors.New("a listing of several pages loses or repeats objects")
		return &Error{Op: "list", Key: prefix, Kind: Unsupported, Err: err}
	}
	return nil
}

// probe checks what goes beyond the interface Store.
func (s *s3Store) probe(ctx context.Context, key string, caps *Capabilities) error {
	caps.ConfiguredLock = s.opts.ObjectLock.String()
	var err error
	if caps.ExclusiveParts, err = s.probeParts(ctx, key); err != nil {
		return err
	}
	versioning, err := request(ctx, s, "probe", "", s.client.GetBucketVersioning,
		&s3.GetBucketVersioningInput{Bucket: &s.bucket})
	if err == nil {
		caps.Versioning = yesIf(versioning.Status == types.BucketVersioningStatusEnabled)
	}
	caps.ObjectLock, caps.DefaultLock = s.probeLock(ctx)
	if ctx.Err() != nil {
		return interrupted(ctx, "probe", key)
	}
	if caps.ConfiguredLock != "" && caps.ObjectLock == No {
		err := fmt.Errorf("object lock %s is configured, but bucket %s cannot lock objects",
			caps.ConfiguredLock, s.bucket)
		return &Error{Op: "probe", Kind: Unsupported, Err: err}
	}
	return nil
}

// probeParts tries an exclusive create in parts of the object that exists. Some servers support If-None-Match
// only for PutObject.
func (s *s3Store) probeParts(ctx context.Context, key string) (answer, error) {
	rest := newVerifiedReader(ctx, key, Source{Reader: bytes.NewReader(nil), Size: Unknown})
	p := &put{s: s, probing: true}
	p.write = write{objects: s, key: key, opts: PutOptions{IfAbsent: true}, id: rand.Text(), body: rest}
	_, err := p.upload(ctx, []byte("etcd-steward tests what this store supports\n"))
	switch k := KindOf(err); k {
	case Exists:
		return Yes, nil
	case "", Unsupported:
		return No, nil
	case Denied, Invalid, NotFound:
		return unknown, nil
	}
	return unknown, err
}

func (s *s3Store) probeLock(ctx context.Context) (answer, string) {
	out, err := request(ctx, s, "probe", "", s.client.GetObjectLockConfiguration,
		&s3.GetObjectLockConfigurationInput{Bucket: &s.bucket})
	if api, ok := errors.AsType[smithy.APIError](err); ok &&
		api.ErrorCode() == "ObjectLockConfigurationNotFoundError" {
		return No, ""
	}
	if err != nil {
		return unknown, ""
	}
	c := out.ObjectLockConfiguration
	if c == nil || c.ObjectLockEnabled != types.ObjectLockEnabledEnabled {
		return No, ""
	}
	if c.Rule == nil || c.Rule.DefaultRetention == nil {
		return Yes, ""
	}
	lock := c.Rule.DefaultRetention
	days := int(aws.ToInt32(lock.Days)) + 365*int(aws.ToInt32(lock.Years))
	return Yes, ObjectLock{Mode: string(lock.Mode), Days: days}.String()
}
