// Package adoption has the documents in which a host signs the hashes of backups and segments that were
// stored without a signature. An adopted object counts as signed by that host, and only with the same bytes.
package adoption

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
)

// Prefix has all adoptions. Every role can read below signers/, and the one that reads data can write there.
const Prefix = "signers/adopted/"

const (
	// format makes adoptions a version of the kind "signers". Released programs copy any version of that kind
	// below signers/, and call every other kind damaged.
	format = 2
	// objectsMax keeps a document at about half of sealed.MaxDocument.
	objectsMax = 10_000
	// documentsMax bounds how many documents of a Part are read, the oldest first.
	documentsMax = 100
)

// A Part is a directory of adoptions. Snapshots outlive segments by months, and must not cost the reading of
// their much longer lists.
type Part string

// The parts.
const (
	Snapshots Part = Prefix + "manifests/"
	Segments  Part = Prefix + "segments/"
)

func (p Part) keyOf(id object.SnapshotID) string { return string(p) + string(id) + ".json" }

func (p Part) parseKey(key string) (object.SnapshotID, error) {
	return object.ParseDocumentKey(key, string(p), object.ParseSnapshotID, p.keyOf)
}

// An Object is a segment with the hash of its stored bytes, or a manifest with its ManifestSum.
type Object struct {
	Key    string        `json:"key"`
	SHA256 object.SHA256 `json:"sha256"`
}

type document struct {
	// SigningBegan is kept for later adoptions, as the first signed objects are pruned one day.
	SigningBegan time.Time `json:"signing_began,omitzero"`
	Objects      []Object  `json:"objects"`
}

// ManifestSum returns the hash of a manifest's document without the lock, which differs in a copy.
func ManifestSum(m *manifest.Manifest) (object.SHA256, error) {
	unlocked := *m
	unlocked.RetainUntil = time.Time{}
	doc, err := manifest.Encode(&unlocked)
	return sha256.Sum256(doc), err
}

// Sign adopts objects with this machine's key.
func (p Part) Sign(ctx context.Context, docs *sealed.Documents, all []Object, signingBegan time.Time) error {
	stored, err := sealed.List(ctx, docs, string(p), p.parseKey)
	if err != nil {
		return err
	}
	if free := max(0, documentsMax-len(stored)) * objectsMax; len(all) > free {
		return fmt.Errorf("cannot adopt %d objects: %s has room for %d more", len(all), p, free)
	}
	for objects := range slices.Chunk(all, objectsMax) {
		key := p.keyOf(object.NewSnapshotID(time.Now()))
		doc, err := docs.Seal(key, "signers", format, document{signingBegan.UTC(), objects})
		if err == nil {
			_, err = docs.Write(ctx, key, doc, store.PutOptions{IfAbsent: true})
		}
		if err != nil {
			return fmt.Errorf("store %s: %w", key, err)
		}
	}
	return nil
}
