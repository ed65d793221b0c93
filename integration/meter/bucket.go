package meter

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// URL is that of the store in a Bucket.
const URL = "s3://bucket"

// A Bucket has the part of S3 that backups use, with conditional writes. It checks no signatures.
type Bucket struct {
	mu      sync.Mutex
	keys    []string // sorted
	objects map[string]stored
}

type stored struct {
	content []byte
	etag    string
	at      time.Time
}

func (b *Bucket) putLocked(key string, content []byte, at time.Time) string {
	if b.objects == nil {
		b.objects = map[string]stored{}
	}
	if i, known := slices.BinarySearch(b.keys, key); !known {
		b.keys = slices.Insert(b.keys, i, key)
	}
	b.objects[key] = stored{content, fmt.Sprintf(`"%.16x"`, sha256.Sum256(content)), at.Truncate(time.Second)}
	return b.objects[key].etag
}

// CopyFrom replaces the content with that of another bucket. Neither may be in use.
func (b *Bucket) CopyFrom(other *Bucket) {
	b.keys, b.objects = slices.Clone(other.keys), maps.Clone(other.objects)
}

// serve answers a request, and reports whether it has replaced an object.
func (b *Bucket) serve(w http.ResponseWriter, r *http.Request) (replaced bool) {
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	_, key, _ := strings.Cut(r.URL.Path[1:], "/")
	w.Header().Set("Content-Type", "application/xml")
	w.Header().Set("X-Amz-Request-Id", "meter")
	o, exists := b.objects[key]
	switch match := r.Header.Get("If-Match"); {
	case r.URL.Query().Has("list-type"):
		b.listPage(w, r)
	case key == "":
		refuse(w, http.StatusNotImplemented, "NotImplemented")
	case r.Method == http.MethodDelete:
		if i, known := slices.BinarySearch(b.keys, key); known {
			b.keys = slices.Delete(b.keys, i, i+1)
		}
		delete(b.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case !exists && (r.Method != http.MethodPut || match != ""):
		refuse(w, http.StatusNotFound, "NoSuchKey")
	case r.Method != http.MethodPut:
		w.Header().Set("ETag", o.etag)
		http.ServeContent(w, r, "", o.at, bytes.NewReader(o.content))
	case match != "" && match != o.etag, exists && r.Header.Get("If-None-Match") != "":
		refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
	default:
		w.Header().Set("ETag", b.putLocked(key, body, time.Now()))
		return exists
	}
	return false
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

// listedObject has the elements that AWS returns, which make some 540 bytes for a segment.
const listedObject = "<Contents><Key>%s</Key><LastModified>%s</LastModified><ETag>&quot;%s&quot;</ETag>" +
	"<ChecksumAlgorithm>SHA256</ChecksumAlgorithm><ChecksumType>FULL_OBJECT</ChecksumType>" +
	"<Size>%d</Size><StorageClass>STANDARD</StorageClass></Contents>"

func (b *Bucket) listPage(w io.Writer, r *http.Request) {
	q := r.URL.Query()
	prefix, after := q.Get("prefix"), max(q.Get("start-after"), q.Get("continuation-token"))
	page := []byte("<ListBucketResult>")
	for left, _ := strconv.Atoi(q.Get("max-keys")); ; left-- {
		i, _ := slices.BinarySearch(b.keys, max(prefix, after+"\x00"))
		if i == len(b.keys) || !strings.HasPrefix(b.keys[i], prefix) {
			break
		}
		if left == 0 {
			page = fmt.Appendf(page, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", after)
			break
		}
		after = b.keys[i]
		if name, _, below := strings.Cut(after[len(prefix):], "/"); below && q.Has("delimiter") {
			page = fmt.Appendf(page, "<CommonPrefixes><Prefix>%s/</Prefix></CommonPrefixes>", prefix+name)
			after = prefix + name + "/~"
			continue
		}
		o := b.objects[after]
		page = fmt.Appendf(page, listedObject, after, o.at.UTC().Format("2006-01-02T15:04:05.000Z"),
			strings.Trim(o.etag, `"`), len(o.content))
	}
	_, _ = w.Write(append(page, "</ListBucketResult>"...))
}
