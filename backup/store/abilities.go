package store

import (
	"context"
	"path/filepath"
	"strings"
	"time"
)

// A SettingsBlock is the part of the configuration that says how to reach a store and how to log in.
type SettingsBlock string

// The blocks. A directory has none.
const (
	S3Block    SettingsBlock = "s3"
	AzureBlock SettingsBlock = "azure"
)

// Abilities say what a store can do. The zero value promises nothing, and describes a caller's own store.
type Abilities struct {
	// Settings is the block that applies to the store.
	Settings SettingsBlock
	// Mounted stores are in this machine's file system, where a look costs no request.
	Mounted bool
	// Shared stores are the same for every machine that has their URL.
	Shared bool
	// Dated stores answer a read with the object's version and their own time.
	Dated bool
	// MayIgnoreConditions is set if only a probe can tell whether the server honours conditional writes.
	MayIgnoreConditions bool
	// Versions is set if steward can read overwritten and deleted objects, where the store keeps them.
	Versions bool
	// ReadsOldest is set for a store that was opened to read those versions.
	ReadsOldest bool
	// Roles is set if the manual has roles for the store, with which a master's keys may only write.
	Roles bool
}

var abilitiesByScheme = map[string]Abilities{
	"file": {Mounted: true},
	"s3":   {Settings: S3Block, Shared: true, Dated: true, MayIgnoreConditions: true, Versions: true, Roles: true},
	"az":   {Settings: AzureBlock, Shared: true, Dated: true},
}

// AbilitiesOfURL returns the abilities of the store that a URL or an absolute path names.
func AbilitiesOfURL(url string) Abilities {
	if filepath.IsAbs(url) {
		return abilitiesByScheme["file"]
	}
	scheme, _, found := strings.Cut(url, ":")
	if !found {
		return Abilities{}
	}
	return abilitiesByScheme[strings.ToLower(scheme)]
}

// AbilitiesOf returns the abilities of the store inside all wrappers. The store's URL is not consulted, since
// a caller's own store can have any.
func AbilitiesOf(st Store) Abilities {
	switch s := st.(type) {
	case interface{ Unwrap() Store }:
		return AbilitiesOf(s.Unwrap())
	case interface{ Abilities() Abilities }:
		return s.Abilities()
	}
	return Abilities{}
}

// Abilities is for [AbilitiesOf].
func (s *s3Store) Abilities() Abilities {
	can := AbilitiesOfURL(s.String())
	can.ReadsOldest = s.opts.Oldest != nil
	return can
}

// Abilities is for [AbilitiesOf].
func (s *fileStore) Abilities() Abilities { return AbilitiesOfURL(s.root) }

// The operations beyond Store, which only some stores have.
type (
	prober interface {
		probe(ctx context.Context, key string, caps *Capabilities) error
	}
	pager interface {
		page(ctx context.Context, q pageQuery) (listPage, error)
	}
	linker interface {
		links(ctx context.Context, keys []string, valid time.Duration) (map[string]string, error)
	}
	// A checkingDeleter's Delete looks at the object first, and deleteUnchecked does not.
	checkingDeleter interface {
		deleteUnchecked(ctx context.Context, key string) error
	}
)
