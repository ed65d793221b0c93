package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
)

// azureStore is a prefix in a container of Azure Blob Storage.
type azureStore struct {
	retrier
	client    *container.Client
	container string
	prefix    string // without slashes at its ends, may be empty
}

var _ Store = (*azureStore)(nil)

// openAzure takes the attempts, timeouts and the transport from cfg.S3.
func openAzure(at location, cfg Config) (Store, error) {
	refuse := func(kind Kind, err error) (Store, error) {
		return nil, &Error{Op: "open", Kind: kind, Err: err, Hint: azureHint(kind)}
	}
	opts, err := cfg.S3.withDefaults()
	access := cfg.Azure
	switch {
	case opts.ObjectLock != ObjectLock{}, opts.Encryption != Encryption{}, opts.Oldest != nil:
		return refuse(Unsupported, errors.New("object_lock, sse and oldest versions need an s3:// store"))
	case err != nil:
		return refuse(Invalid, err)
	case access.Account == "", access.Secret == nil && access.Identity == "":
		return refuse(Invalid, fmt.Errorf("%s needs an account, and a key, a token or an identity", cfg.URL))
	}
	opts.CAFile = ""
	connections, err := newConnections(opts, cfg.Limits)
	if err != nil {
		return refuse(Invalid, err)
	}
	login := &azureLogin{settings: access.AzureSettings, next: connections, secret: valueOf(access.Secret)}
	client, err := login.newClient(access.ServiceURL()+"/"+at.bucket, opts)
	if err != nil {
		return nil, &Error{Op: "open", Kind: BadCredentials, Err: err, Hint: login.hint()}
	}
	return &azureStore{
		retrier: retrier{opts.Attempts, opts.BackoffMax, login.examine, login.renew},
		client:  client, container: at.bucket, prefix: at.prefix,
	}, nil
}

// String implements Store.
func (s *azureStore) String() string {
	return strings.TrimSuffix("az://"+s.container+"/"+s.prefix, "/")
}

// Abilities is for [AbilitiesOf].
func (s *azureStore) Abilities() Abilities { return AbilitiesOfURL(s.String()) }

// Parent returns the store of the prefix above this one.
func (s *azureStore) Parent(context.Context) (Store, error) {
	if s.prefix == "" {
		err := fmt.Errorf("%s is a whole container: move its blobs below a prefix with the cluster's name", s)
		return nil, &Error{Op: "open", Kind: Invalid, Err: err, Hint: azureHint(Invalid)}
	}
	parent := *s
	above, _ := path.Split(s.prefix)
	parent.prefix = strings.TrimSuffix(above, "/")
	return &parent, nil
}

func (s *azureStore) blob(key string) *blockblob.Client {
	return s.client.NewBlockBlobClient(joinKey(s.prefix, key))
}

// Head implements Store. Azure computes no SHA-256, and one in the metadata would only be its writer's claim.
func (s *azureStore) Head(ctx context.Context, key string) (Info, error) {
	info, _, err := s.head(ctx, key)
	return info, err
}

func (s *azureStore) head(ctx context.Context, key string) (info Info, putID string, err error) {
	if err := checkKey("head", s.prefix, key); err != nil {
		return Info{}, "", err
	}
	err = s.do(ctx, "head", key, tries{}, func() error {
		out, err := s.blob(key).GetProperties(ctx, nil)
		if err != nil {
			return err
		}
		info = Info{
			Key: key, Size: valueOf(out.ContentLength), ETag: string(valueOf(out.ETag)),
			Modified: valueOf(out.LastModified), RetainUntil: valueOf(out.ImmutabilityPolicyExpiresOn),
		}
		putID = valueOf(out.Metadata[http.CanonicalHeaderKey(azurePutID)])
		return nil
	})
	return info, putID, err
}

// Delete implements Store. Azure itself refuses to delete an immutable blob.
func (s *azureStore) Delete(ctx context.Context, key string) error {
	if err := checkKey("delete", s.prefix, key); err != nil {
		return err
	}
	err := s.do(ctx, "delete", key, tries{}, func() error {
		_, err := s.blob(key).Delete(ctx, nil)
		return err
	})
	if errors.Is(err, NotFound) {
		return nil
	}
	return err
}

// probe refuses an account with a hierarchical namespace, whose listings sort a slash before all other
// characters. Not every login may ask for that, and then the order of each listing is still checked.
func (s *azureStore) probe(ctx context.Context, _ string, caps *Capabilities) error {
	caps.ExclusiveParts = caps.Exclusive // a list of blocks is committed under the same conditions
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	hierarchical := false
	_ = s.do(ctx, "probe", "", tries{}, func() error {
		account, err := s.client.GetAccountInfo(ctx, nil)
		hierarchical = valueOf(account.IsHierarchicalNamespaceEnabled)
		return err
	})
	if hierarchical {
		err := errors.New("the account has a hierarchical namespace (Data Lake Storage)")
		return &Error{Op: "probe", Kind: Unsupported, Err: err, Hint: hintAzureNamespace.text()}
	}
	return nil
}

// valueOf returns the zero value for a field that the answer lacks.
func valueOf[T any](field *T) (value T) {
	if field != nil {
		value = *field
	}
	return value
}

// Get implements Store.
func (s *azureStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if err := checkKey("get", s.prefix, key); err != nil {
		return nil, err
	}
	return readRange(ctx, s, key, offset, length)
}

func (s *azureStore) openRange(r *objectReader) error {
	in := &blob.DownloadStreamOptions{Range: blob.HTTPRange{Offset: r.off, Count: max(0, r.end-r.off)}}
	if r.etag != "" {
		in.AccessConditions = azureConditions(PutOptions{IfMatch: r.etag})
	}
	var out blob.DownloadStreamResponse
	err := s.do(r.ctx, "get", r.key, tries{reached: r.etag != ""}, func() (err error) {
		out, err = s.blob(r.key).DownloadStream(r.ctx, in)
		return err
	})
	if err != nil {
		return err
	}
	if err := r.place(out.ContentLength, out.ContentRange); err != nil {
		_ = out.Body.Close()
		return &Error{Op: "get", Key: r.key, Kind: Unsupported, Err: err}
	}
	r.body, r.etag = out.Body, string(valueOf(out.ETag))
	r.modified, r.date = valueOf(out.LastModified), valueOf(out.Date)
	return nil
}

// List implements Store.
func (s *azureStore) List(ctx context.Context, prefix, after string) iter.Seq2[Info, error] {
	return lister{s}.objects(ctx, prefix, after)
}

// Directories is the same as that of S3.
func (s *azureStore) Directories(ctx context.Context, dir string, limit int) ([]string, error) {
	return lister{s}.directories(ctx, dir, limit)
}

// page drops what does not sort after q.after: startFrom includes its own name, and Azurite ignores it.
func (s *azureStore) page(ctx context.Context, q pageQuery) (page listPage, err error) {
	var found container.BlobHierarchyListSegment
	err = s.do(ctx, "list", q.prefix, tries{}, func() (err error) {
		found, page.next, err = s.listBlobs(ctx, q)
		return err
	})
	if err == nil && page.next != "" && page.next == q.token {
		err = &Error{Op: "list", Key: q.prefix, Kind: Unsupported, Err: errors.New("the store's listing does not end")}
	}
	relative := func(name *string) (string, bool) {
		key, below := strings.CutPrefix(valueOf(name), joinKey(s.prefix, ""))
		return key, below && key > q.after
	}
	for _, item := range found.BlobItems {
		about := valueOf(item.Properties)
		if key, ok := relative(item.Name); ok && valueOf(about.ResourceType) != "directory" {
			page.infos = append(page.infos, Info{
				Key: key, Size: valueOf(about.ContentLength), Modified: valueOf(about.LastModified),
				ETag:     `"` + strings.Trim(string(valueOf(about.ETag)), `"`) + `"`, // as in a header
				Archived: valueOf(about.AccessTier) == blob.AccessTierArchive,
			})
		}
	}
	for _, item := range found.BlobPrefixes {
		if directory, ok := relative(item.Name); ok {
			page.directories = append(page.directories, directory)
		}
	}
	return page, err
}

// listBlobs sends one request, and returns the marker of the next page.
func (s *azureStore) listBlobs(ctx context.Context, q pageQuery) (
	container.BlobHierarchyListSegment, string, error,
) {
	in := container.ListBlobsFlatOptions{
		Prefix: new(joinKey(s.prefix, q.prefix)), MaxResults: new(int32(cmp.Or(q.size, pageSize))),
	}
	if q.token != "" {
		in.Marker = &q.token
	} else if q.after > q.prefix && strings.HasPrefix(q.after, q.prefix) {
		ctx = context.WithValue(ctx, startFromKey{}, joinKey(s.prefix, q.after))
	}
	if q.directories {
		out, err := s.client.NewListBlobsHierarchyPager("/", &container.ListBlobsHierarchyOptions{
			Prefix: in.Prefix, MaxResults: in.MaxResults, Marker: in.Marker,
		}).NextPage(ctx)
		return valueOf(out.Segment), valueOf(out.NextMarker), cmp.Or(err, checkListing(out.Segment != nil))
	}
	out, err := s.client.NewListBlobsFlatPager(&in).NextPage(ctx)
	found := container.BlobHierarchyListSegment{BlobItems: valueOf(out.Segment).BlobItems}
	return found, valueOf(out.NextMarker), cmp.Or(err, checkListing(out.Segment != nil))
}

// checkListing keeps another document, or an empty answer, from passing for an empty container.
func checkListing(hasBlobs bool) error {
	if hasBlobs {
		return nil
	}
	return &Error{Kind: Invalid, Err: errors.New("the answer is no list of blobs")}
}

func azureConditions(opts PutOptions) *blob.AccessConditions {
	var on blob.ModifiedAccessConditions
	if opts.IfAbsent {
		on.IfNoneMatch = new(azcore.ETagAny)
	} else if opts.IfMatch != "" {
		on.IfMatch = new(azcore.ETag(opts.IfMatch))
	}
	return &blob.AccessConditions{ModifiedAccessConditions: &on}
}
