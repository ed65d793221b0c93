package store

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"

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
