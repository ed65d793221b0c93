package object

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/backup/store"
)

const boardFormat = 2

// A Board is a set of small documents below one prefix that hosts share and replace by compare-and-swap. It
// knows their names and kinds, not their meaning.
type Board struct {
	docs   *Documents
	prefix string
	kindOf func(name string) string
}

// Board returns the documents below a prefix. kindOf returns the kind of the document with a name, "" for an
// invalid name.
func (d *Documents) Board(prefix string, kindOf func(name string) string) *Board {
	return &Board{docs: d, prefix: prefix, kindOf: kindOf}
}

// Create writes a new document; false if it exists.
func (b *Board) Create(ctx context.Context, name string, doc []byte) (bool, error) {
	return b.put(ctx, name, doc, store.PutOptions{IfAbsent: true})
}

// Swap replaces the version of a document that Read returned; false if it has changed since.
func (b *Board) Swap(ctx context.Context, name, version string, doc []byte) (bool, error) {
	if version == "" {
		return false, fmt.Errorf("write %s%s: no version to replace", b.prefix, name)
	}
	return b.put(ctx, name, doc, store.PutOptions{IfMatch: version})
}

func (b *Board) put(ctx context.Context, name string, doc []byte, opts store.PutOptions) (bool, error) {
	kind := b.kindOf(name)
	if kind == "" {
		return false, fmt.Errorf("write %s%s: invalid document name", b.prefix, name)
	}
	sealed, err := Seal(kind, boardFormat, json.RawMessage(doc))
	if err != nil {
		return false, err
	}
	_, err = b.docs.Write(ctx, b.prefix+name, sealed, opts)
	if Raced(err) {
		return false, nil
	}
	return err == nil, err
}

// Read returns a document and its version; "" if there is none. See ReadVersion.
func (b *Board) Read(ctx context.Context, name string) (doc []byte, version string, err error) {
	kind := b.kindOf(name)
	if kind == "" {
		return nil, "", fmt.Errorf("read %s%s: invalid document name", b.prefix, name)
	}
	sealed, info, err := b.docs.ReadVersion(ctx, b.prefix+name)
	if err != nil || sealed == nil {
		return nil, "", err
	}
	var raw json.RawMessage
	if err := Unseal(kind, boardFormat, sealed, &raw); err != nil {
		err = cmp.Or(b.docs.Withheld(b.prefix+name), err)
		return nil, "", fmt.Errorf("read %s%s: %w", b.prefix, name, err)
	}
	return raw, info.ETag, nil
}

// List returns the names of the documents.
func (b *Board) List(ctx context.Context) ([]string, error) {
	var names []string
	for info, err := range b.docs.Store.List(ctx, b.prefix, "") {
		if err != nil {
			return nil, err
		}
		if name := strings.TrimPrefix(info.Key, b.prefix); b.kindOf(name) != "" {
			names = append(names, name)
		}
	}
	return names, nil
}

// Away reports whether an error means that the store is unavailable.
func (b *Board) Away(err error) bool {
	return errors.Is(err, store.Unreachable) || errors.Is(err, store.Unavailable)
}
