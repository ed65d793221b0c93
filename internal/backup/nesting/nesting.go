// Package nesting recognizes a store whose URL is that of one cluster's repository. Screens print that URL,
// and people pass it back. It must lead to that repository, and never to a new one inside it.
package nesting

import (
	"context"
	"fmt"
	"path"
	"strings"

	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
)

// Error is returned if the store is the repository of another cluster than the one that is meant.
type Error struct {
	URL string
	// Cluster has the repository, and Wanted has none inside it.
	Cluster, Wanted string
}

// Error implements error.
func (e *Error) Error() string {
	return fmt.Sprintf("%s is the repository of cluster %q, not a store for %q", e.URL, e.Cluster, e.Wanted)
}

// contained is a store that may be a directory of another one.
type contained interface {
	Parent(context.Context) (store.Store, error)
}

// ClusterOf returns the cluster whose repository a store is; "" for an ordinary store, and if it cannot be
// told: no role can read that key of an ordinary store.
func ClusterOf(ctx context.Context, st store.Store) string {
	if _, ok := st.(contained); !ok {
		return ""
	}
	if _, err := st.Head(ctx, "repository.json"); err != nil {
		return ""
	}
	return path.Base(st.String())
}

// Parent returns the store around st if st is the cluster's repository, and nil if st is no repository.
func Parent(ctx context.Context, st store.Store, cluster string) (store.Store, error) {
	switch owner := ClusterOf(ctx, st); owner {
	case "":
		return nil, nil
	case cluster:
		return st.(contained).Parent(ctx)
	default:
		return nil, fail.New(fail.Usage, &Error{URL: st.String(), Cluster: owner, Wanted: cluster},
			"name that cluster with --cluster or clusters[].name, or set the store to the parent directory")
	}
}

// StoreURL returns the URL of the store that has a repository.
func StoreURL(repository store.Store) string {
	url := repository.String()
	return url[:strings.LastIndex(url, "/")]
}
