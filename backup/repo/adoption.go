package repo

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// AdoptionPrefix has all adoptions. Every role can read below signers/, and the one that reads data can write there.
const AdoptionPrefix = "signers/adopted/"

const (
	// adoptionFormat makes adoptions a version of the kind "signers". Released programs copy any version of that kind
	// below signers/, and call every other kind damaged.
	adoptionFormat = 2
	// adoptedObjectsMax keeps a document at about half of object.MaxDocument.
	adoptedObjectsMax = 10_000
	// adoptionDocsMax bounds how many documents of a AdoptionPart are read, the oldest first.
	adoptionDocsMax = 100
)

// A AdoptionPart is a directory of adoptions. Snapshots outlive segments by months, and must not cost the reading of
// their much longer lists.
type AdoptionPart string

// The parts.
const (
	AdoptedSnapshots AdoptionPart = AdoptionPrefix + "manifests/"
	AdoptedSegments  AdoptionPart = AdoptionPrefix + "segments/"
)

func (p AdoptionPart) keyOf(id object.SnapshotID) string { return string(p) + string(id) + ".json" }

func (p AdoptionPart) parseKey(key string) (object.SnapshotID, error) {
	return object.ParseDocumentKey(key, string(p), object.ParseSnapshotID, p.keyOf)
}

// An AdoptedObject is a segment with the hash of its stored bytes, or a manifest with its ManifestSum.
type AdoptedObject struct {
	Key    string        `json:"key"`
	SHA256 object.SHA256 `json:"sha256"`
}

type adoptionDoc struct {
	// SigningBegan is kept for later adoptions, as the first signed objects are pruned one day.
	SigningBegan time.Time       `json:"signing_began,omitzero"`
	Objects      []AdoptedObject `json:"objects"`
}

// ManifestSum returns the hash of a manifest's document without the lock, which differs in a copy.
func ManifestSum(m *object.Manifest) (object.SHA256, error) {
	unlocked := *m
	unlocked.RetainUntil = time.Time{}
	doc, err := object.EncodeManifest(&unlocked)
	return sha256.Sum256(doc), err
}

// Sign adopts objects with this machine's key.
func (p AdoptionPart) Sign(ctx context.Context, docs *object.Documents, all []AdoptedObject, signingBegan time.Time) error {
	stored, err := object.ListNamed(ctx, docs, string(p), p.parseKey)
	if err != nil {
		return err
	}
	if free := max(0, adoptionDocsMax-len(stored)) * adoptedObjectsMax; len(all) > free {
		return fmt.Errorf("cannot adopt %d objects: %s has room for %d more", len(all), p, free)
	}
	for objects := range slices.Chunk(all, adoptedObjectsMax) {
		key := p.keyOf(object.NewSnapshotID(time.Now()))
		doc, err := docs.Seal(key, "signers", adoptionFormat, adoptionDoc{signingBegan.UTC(), objects})
		if err == nil {
			_, err = docs.Write(ctx, key, doc, store.PutOptions{IfAbsent: true})
		}
		if err != nil {
			return fmt.Errorf("store %s: %w", key, err)
		}
	}
	return nil
}
