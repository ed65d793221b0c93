package repo

import (
	"context"
	"fmt"
	"path"
	"strings"

	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
)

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
