package repo

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// A revocation is compared with the time at which the store received an object, and a copy receives it later.
// So the person who revokes a key also signs the digests of what that key had stored before.

const (
	// earlierPrefix is where released programs copy documents, and expect no list.
	earlierPrefix = AdoptionPrefix + "earlier/"
	earlierFormat = 4
	// digestsMax keeps a document below object.MaxDocument.
	digestsMax = 150_000
	digestSize = len(trust.Digest{})
	// earlierLimit bounds the reading of one set.
	earlierLimit = time.Minute
)

// An earlierSet names a document of digests. That is large, and read only where it is needed.
type earlierSet struct {
	Key    trust.Key     `json:"key"`
	Until  time.Time     `json:"until"`
	SHA256 object.SHA256 `json:"sha256"`
}

func (e earlierSet) objectKey() string { return earlierPrefix + e.SHA256.String() + ".json" }

type earlierDocument struct {
	Key     trust.Key `json:"key"`
	Until   time.Time `json:"until"`
	Digests []byte    `json:"digests"`
}

// readEarlier returns the function that reads a set, which outlives ctx.
func (l signersLists) readEarlier(ctx context.Context, e earlierSet) func() map[trust.Digest]bool {
	return func() map[trust.Digest]bool {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), earlierLimit)
		defer cancel()
		var d earlierDocument
		doc, _ := l.docs.Read(ctx, e.objectKey()) // without it, a restore asks about these objects
		if sha256.Sum256(doc) != e.SHA256 || object.Unseal("signers", earlierFormat, doc, &d) != nil ||
			len(d.Digests)%digestSize != 0 {
			return nil
		}
		set := map[trust.Digest]bool{}
		for digest := range slices.Chunk(d.Digests, digestSize) {
			set[trust.Digest(digest)] = true
		}
		return set
	}
}

// SignEarlier lets all that a key had stored until a time count in later copies, if it is revoked from then.
func (l signersLists) SignEarlier(ctx context.Context, k trust.Key, until time.Time, by *trust.Signer) error {
	digests, err := l.digestsOf(ctx, k, until)
	if err != nil || len(digests) == 0 {
		return err
	}
	var d decision
	for part := range slices.Chunk(digests, digestsMax*digestSize) {
		doc, err := object.Seal("signers", earlierFormat, earlierDocument{k, until, part})
		set := earlierSet{k, until, sha256.Sum256(doc)}
		if err == nil {
			_, err = l.docs.Write(ctx, set.objectKey(), doc, store.PutOptions{IfAbsent: true})
		}
		if err != nil && !errors.Is(err, store.Exists) {
			return fmt.Errorf("store %s: %w", set.objectKey(), err)
		}
		d.Earlier = append(d.Earlier, set)
	}
	s, err := l.read(ctx)
	if err != nil {
		return err
	}
	return l.writeDecision(ctx, s, d, by)
}

// digestsOf returns the digests of the segments and documents that count now, and that a restore reads.
func (l signersLists) digestsOf(ctx context.Context, k trust.Key, until time.Time) (all []byte, _ error) {
	ring := l.docs.Trust.Ring
	for info, err := range l.docs.Store.List(ctx, "", "") {
		if err != nil {
			return nil, fmt.Errorf("list the repository: %w", err)
		}
		if info.Modified.After(until) {
			continue
		}
		text, signature, err := l.signedText(ctx, k, info.Key)
		if err != nil && !object.Unusable(err) {
			return nil, fmt.Errorf("read %s: %w", info.Key, err)
		}
		if signature.Key == k && ring.Judge(trust.Host, text, signature, until).State == trust.Trusted {
			digest := trust.DigestOf(text)
			all = append(all, digest[:]...)
		}
	}
	return all, nil
}

// signedText returns no signature for the segments of other keys, and for objects that no copy needs.
func (l signersLists) signedText(ctx context.Context, k trust.Key, key string,
) (text []byte, s trust.Signature, _ error) {
	plain, encoded := object.SplitProof(key)
	if proof, ok := object.ProofOf(object.Segment{Proof: encoded}); ok && proof.Signer == k.ID() {
		return segmentText(l.docs, plain, proof.Sum), trust.Signature{Key: k, Bytes: proof.Signature}, nil
	}
	isBelow := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
	isNeeded := strings.Contains(key, "/snapshots/") || slices.ContainsFunc([]string{
		object.KitsPrefix, successorsPrefix, AdoptionPrefix, object.CoordinationPrefix + "history/",
	}, isBelow)
	if !isNeeded || !strings.HasSuffix(key, ".json") {
		return nil, s, nil
	}
	doc, err := l.docs.Read(ctx, key)
	text, s = l.docs.SignedText(key, doc)
	return text, s, err
}
