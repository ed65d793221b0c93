package verify

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/hint"
)

// documentKinds are the kinds of sealed documents by key prefix (docs/develop/format.md). Manifests are
// read with their backups.
var documentKinds = []struct{ prefix, kind string }{
	{"repository.json", "repository"},
	{"successors/", "successor"},
	{"signers/", "signers"},
	{"kits/", "kit"},
	{"plans/", "prune"},
	{"coordination/pruned/", "pruned"},
	{verifiedChanges, "verified-ranges"},
	{"coordination/verified/", "verification"},
	{"coordination/recorded/", "recorded"},
	{"coordination/", ""}, // leases, plans and others: sealed as well, of any kind
}

// verifiedChanges is the prefix of the verified ranges: one document per timeline and host.
const verifiedChanges = "coordination/verified/changes/"

// probePrefix is the prefix of the objects that the start-up probe of a store writes. They are not sealed.
const probePrefix = "coordination/probe"

// maxDocument bounds what is read of one document; repo refuses longer ones.
const maxDocument = 4<<20 + 1

// readDocuments reads the small documents of the repository and checks their seals. Only with All does that
// include the results of verifications and prunes, of which there may be as many as backups.
func (o *Options) readDocuments(ctx context.Context, rep *Report) error {
	keys, err := documentKeys(ctx, o.Repo, o.All)
	if err != nil {
		return err
	}
	if len(o.catalog.Backups()) > 0 && !slices.Contains(keys, "repository.json") {
		rep.addDocument("repository.json", damage.Errorf("the file is missing: put it back from a copy, or %s",
			hint.F("write a new one with `{steward backup create}`")))
	}
	slices.Sort(keys)
	problems := make([]error, len(keys))
	err = point.Each(ctx, keys, func(ctx context.Context, i int, key string) error {
		err := checkDocument(ctx, o.Repo, key)
		if _, about := damage.Of(ctx, err); about {
			problems[i], err = err, nil
		}
		return err
	})
	for i, problem := range problems {
		if problem != nil {
			rep.addDocument(keys[i], problem)
		}
	}
	rep.Documents = len(keys)
	return err
}

// documentKeys lists the documents, with or without those that every backup and every prune leaves.
func documentKeys(ctx context.Context, r *repo.Repo, marks bool) ([]string, error) {
	var keys []string
	for _, prefix := range []string{
		"repository.json", "successors/", "signers/", "kits/", "plans/", "coordination/",
	} {
		for info, err := range r.Store().List(ctx, prefix, "") {
			if err != nil {
				return nil, fmt.Errorf("list %s: %w", prefix, err)
			}
			mark := strings.HasPrefix(info.Key, "coordination/pruned/") ||
				strings.HasPrefix(info.Key, "coordination/verified/") &&
					!strings.HasPrefix(info.Key, verifiedChanges)
			data := strings.HasPrefix(info.Key, "kits/") && !strings.HasSuffix(info.Key, ".json")
			if strings.HasPrefix(info.Key, probePrefix) || mark && !marks || data ||
				r.Trust().IsDismissed(info.Key) {
				continue
			}
			keys = append(keys, info.Key)
		}
	}
	return keys, nil
}

func checkDocument(ctx context.Context, r *repo.Repo, key string) error {
	doc, err := ReadDocument(ctx, r.Store(), key)
	dir, _, _ := strings.Cut(key, "/")
	if errors.Is(err, store.NotFound) && (dir == "coordination" || dir == "plans" || dir == "kits") {
		return nil // released or removed since it was listed
	}
	if err != nil {
		return err
	}
	if problem := CheckSealed(key, doc); problem != "" {
		return damage.Errorf("%s", problem)
	}
	if path.Dir(key) == "signers" { // a host's signature does not count there; Run has asked the policy
		return nil
	}
	return r.Documents().CheckVersion(ctx, key, doc, time.Time{})
}

// CheckSealed returns the problem of a document, or "".
func CheckSealed(key string, doc []byte) string {
	kind := sealedKind(doc) // Unseal checks whether that is true
	for _, d := range documentKinds {
		if strings.HasPrefix(key, d.prefix) {
			kind = cmp.Or(d.kind, kind)
			break
		}
	}
	var fields map[string]json.RawMessage
	if err := object.Unseal(kind, math.MaxInt32, doc, &fields); err != nil {
		return err.Error()
	}
	return ""
}

// ReadDocument reads a small document.
func ReadDocument(ctx context.Context, st store.Store, key string) ([]byte, error) {
	rc, err := st.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	doc, err := io.ReadAll(io.LimitReader(rc, maxDocument))
	return doc, errors.Join(err, rc.Close())
}

// sealedKind returns the kind that a document claims.
func sealedKind(doc []byte) string {
	var head struct {
		Format string `json:"format"`
	}
	_ = json.Unmarshal(doc, &head) // a document without JSON has no kind, and cannot be unsealed
	parts := strings.Split(head.Format, "/")
	if len(parts) != 3 {
		return ""
	}
	return parts[1]
}
