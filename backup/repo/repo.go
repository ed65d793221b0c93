package repo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
)

// Repo is one cluster's repository in a store. It is safe for concurrent use.
type Repo struct {
	whole store.Store // has the repositories of all clusters
	docs  *object.Documents
	owner *owner

	trustsAnybody bool

	adoptedSnapshots, adoptedSegments *AdoptionIndex
}

// Open opens a repository and reads its identity, if there is one. It refuses (fail.Unsafe) a repository of a
// newer format. If the identity exists but cannot be used, Open returns the repository with an
// [*IdentityError]: its backups can still be read.
//
// The repository hands out no data until you call [Repo.Trusting] or [Repo.TrustingAnybody].
//
// The store may also be the cluster's repository itself, unless that contains another one of this name.
func Open(ctx context.Context, st store.Store, cluster string) (*Repo, error) {
	r, err := openBelow(ctx, st, cluster)
	absent := err == nil && r.owner.identity.Load() == nil
	if !absent && !errors.Is(err, store.Denied) { // no role can read a nested repository
		return r, err
	}
	parent, refused := ParentStore(ctx, st, cluster)
	switch {
	case refused != nil:
		return nil, refused
	case parent != nil:
		return openBelow(ctx, parent, cluster)
	}
	return r, err
}

func openBelow(ctx context.Context, st store.Store, cluster string) (*Repo, error) {
	r, err := OpenLater(st, cluster)
	if err != nil {
		return nil, err
	}
	err = r.owner.readOnce(ctx)
	if bad := new(IdentityError); err != nil && !errors.As(err, &bad) {
		return nil, err
	}
	return r, err
}

// OpenLater opens a repository whose store may be unreachable. The identity is read when a cluster is
// admitted. The store cannot be a repository itself.
func OpenLater(st store.Store, cluster string) (*Repo, error) {
	if err := object.ValidateClusterName(cluster); err != nil {
		return nil, fail.New(fail.Usage, err,
			"name it with --cluster, or clusters[].name in the configuration")
	}
	docs := &object.Documents{Cluster: cluster}
	r := &Repo{
		docs: docs, whole: st, owner: &owner{docs: docs},
		adoptedSnapshots: NewAdoptionIndex(docs, AdoptedSnapshots),
		adoptedSegments:  NewAdoptionIndex(docs, AdoptedSegments),
	}
	docs.Store = guarded{scoped{st: st, prefix: cluster + "/"}, r}
	return r, nil
}

// Documents returns the repository's sealed documents.
func (r *Repo) Documents() *object.Documents { return r.docs }

// Marks returns the notes that hosts share in the repository.
func (r *Repo) Marks() coord.Marks { return coord.MarksOf(r.docs) }

// Signers returns the repository's lists of allowed signers.
func (r *Repo) Signers() signersLists { return signersLists{r.docs, r.whole} }

// Plans returns the documents of multi-host plans (docs/operate/plans.md). kindOf returns the kind of the
// document with a name, "" for an invalid name.
func (r *Repo) Plans(kindOf func(name string) string) *object.Board {
	return r.docs.Board(object.CoordinationPrefix+"plans/", kindOf)
}

// Clusters returns the names of the clusters with a repository in this store, in byte order. It needs one
// listing per cluster.
func Clusters(ctx context.Context, st store.Store) ([]string, error) {
	var names []string
	for after := ""; ; {
		name, err := nextDirectory(ctx, st, after)
		if err != nil {
			return nil, fmt.Errorf("list the clusters in %s: %w", st, err)
		}
		if name == "" {
			return names, nil
		}
		// This sorts after every "name/...", as '0' follows '/'.
		after = name + "0"
		if object.ValidateClusterName(name) != nil {
			continue
		}
		switch _, err := st.Head(ctx, name+"/"+identityKey); {
		case err == nil:
			names = append(names, name)
		case !errors.Is(err, store.NotFound):
			return nil, fmt.Errorf("find the repository of %s: %w", name, err)
		}
	}
}

func nextDirectory(ctx context.Context, st store.Store, after string) (string, error) {
	for info, err := range st.List(ctx, "", after) {
		if err != nil {
			return "", err
		}
		if name, _, ok := strings.Cut(info.Key, "/"); ok {
			return name, nil
		}
	}
	return "", nil
}

// Store returns the store with keys relative to the repository, as in manifests, catalogs and leases. It
// refuses to read data without a policy (ErrNoPolicy).
func (r *Repo) Store() store.Store { return r.docs.Store }

// Cluster returns the name under which the cluster's backups are kept.
func (r *Repo) Cluster() string { return r.docs.Cluster }

// ErrNoPolicy is returned when a repository without a policy is asked for the data of a snapshot, a segment,
// an index or a node kit. Its text names the remedy, since a Go program has no other way to see a hint.
var ErrNoPolicy = errors.New("repository has no trust policy: call Repo.Trusting with the keys of the hosts " +
	"that write its backups, or Repo.TrustingAnybody to accept those of anybody who can write to the store")

// Trusting makes the repository sign what it writes, and refuse what it reads and p does not accept. It must
// be called before the repository is shared. With nil, the repository has no policy (ErrNoPolicy).
func (r *Repo) Trusting(p *trust.Policy) *Repo {
	r.docs.Trust, r.trustsAnybody = p, false
	return r
}

// TrustingAnybody makes the repository hand out data whoever has written them, and sign nothing. It replaces
// the policy of Trusting, and must also be called before the repository is shared.
func (r *Repo) TrustingAnybody() *Repo {
	r.docs.Trust, r.trustsAnybody = nil, true
	return r
}

// Judging returns the same repository under another policy. It shares no listing and no verdict with r.
func Judging(r *Repo, p *trust.Policy) *Repo {
	other, _ := OpenLater(r.whole, r.docs.Cluster) // r has a valid name
	other.owner = r.owner
	return other.Trusting(p)
}

// Trust returns the policy of Trusting; nil if there is none.
func (r *Repo) Trust() *trust.Policy { return r.docs.Trust }

// CheckPolicy returns ErrNoPolicy unless the repository hands out data. Every read of data checks that. Call
// it only to fail before writing something.
func (r *Repo) CheckPolicy() error {
	if r.docs.Trust != nil || r.trustsAnybody {
		return nil
	}
	return fail.Refused(fmt.Errorf("%s: %w", r.docs.Store, ErrNoPolicy), "")
}

// guarded is the store of a repository. All reading passes it, so no reader can forget to ask for a policy.
type guarded struct {
	scoped
	repo *Repo
}

func (g guarded) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if object.IsDataKey(key) {
		if err := g.repo.CheckPolicy(); err != nil {
			return nil, err
		}
	}
	return g.scoped.Get(ctx, key, offset, length)
}

// NestedError is returned if the store is the repository of another cluster than the one that is meant.
type NestedError struct {
	URL string
	// Cluster has the repository, and Wanted has none inside it.
	Cluster, Wanted string
}

// Error implements error.
func (e *NestedError) Error() string {
	return fmt.Sprintf("%s is the repository of cluster %q, not a store for %q", e.URL, e.Cluster, e.Wanted)
}

// containedStore is a store that may be a directory of another one.
type containedStore interface {
	Parent(context.Context) (store.Store, error)
}

// ClusterOfStore returns the cluster whose repository a store is; "" for an ordinary store, and if it cannot be
// told: no role can read that key of an ordinary store.
func ClusterOfStore(ctx context.Context, st store.Store) string {
	if _, ok := st.(containedStore); !ok {
		return ""
	}
	if _, err := st.Head(ctx, "repository.json"); err != nil {
		return ""
	}
	return path.Base(st.String())
}

// ParentStore returns the store around st if st is the cluster's repository, and nil if st is no repository.
func ParentStore(ctx context.Context, st store.Store, cluster string) (store.Store, error) {
	switch owner := ClusterOfStore(ctx, st); owner {
	case "":
		return nil, nil
	case cluster:
		return st.(containedStore).Parent(ctx)
	default:
		return nil, fail.New(fail.Usage, &NestedError{URL: st.String(), Cluster: owner, Wanted: cluster},
			"name that cluster with --cluster or clusters[].name, or set the store to the parent directory")
	}
}

// StoreURL returns the URL of the store that has a repository.
func StoreURL(repository store.Store) string {
	url := repository.String()
	return url[:strings.LastIndex(url, "/")]
}
