// Package rekey writes a repository to another location for other age recipients. Each object gets a new age
// header around the same file key; its payload is neither decrypted nor changed. The source is only read.
package rekey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"filippo.io/age"
	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Options describe a rekey. Both repositories have a policy on signatures.
type Options struct {
	From *repo.Repo
	// To is empty, or the result of an earlier rekey of From for the same recipients.
	To *repo.Repo
	// Identities open the objects of From, and Recipients will open those of To.
	Identities []age.Identity
	Recipients []age.Recipient
	// Scratch is a directory with room for two snapshots as they are stored.
	Scratch  string
	Progress point.Progress
}

// Result is the outcome of a rekey.
type Result struct {
	From       string   `json:"from"`
	To         string   `json:"to"`
	Recipients []string `json:"recipients"`
	// Signer is the key that has signed the new objects.
	Signer   trust.Key `json:"signer"`
	Backups  Count     `json:"backups"`
	Segments Count     `json:"segments"`
	Kits     Count     `json:"kits"`
	Bytes    int64     `json:"bytes"` // written
	// Unencrypted counts the written objects that have no file key. They stay readable for everybody.
	Unencrypted int `json:"unencrypted"`
	// Ignored are left out because the pinned keys show that no trusted host has signed them.
	Ignored int `json:"ignored"`
	// Problems are the other objects that To lacks.
	Problems []verify.Damage `json:"problems"`
	// Hint helps with one of the problems.
	Hint hint.Text `json:"-"`
	// Authority reports that From has the key of a CA, which is not rekeyed.
	Authority bool `json:"authority_left"`
}

// Count counts the objects of one kind. Skipped ones were written by an earlier run.
type Count struct {
	Written int `json:"written"`
	Skipped int `json:"skipped"`
}

// How many objects are rekeyed at once.
const (
	backupWorkers  = 2
	segmentWorkers = 8
)

// run is one rekey.
type run struct {
	Options
	there *repo.Catalog

	mu          sync.Mutex
	result      Result
	done, total int64
}

// Run rekeys all backups, segments and node kits. It can be interrupted at any point and repeated, also to
// add what From has received since. An object that is damaged, untrusted or encrypted to another identity is
// reported, and the others are rekeyed.
func Run(ctx context.Context, o Options) (*Result, error) {
	r := &run{Options: o}
	catalog, err := r.prepareTarget(ctx)
	if err != nil {
		return nil, err
	}
	backups, kits := timeline.WithArchive(catalog).Backups(), kitManifests(catalog)
	apart, overlapping := splitOverlaps(catalog.Segments)
	for _, e := range backups {
		r.total += e.Data.Size
	}
	for _, s := range catalog.Segments {
		r.total += s.Size
	}
	for _, lost := range catalog.MissingData() {
		r.result.Problems = append(r.result.Problems,
			verify.Damage{Key: lost.Manifest.Key, Problem: repo.ErrNoData.Error()})
	}
	for _, step := range []func() error{
		func() error { return retention.CopyKeeps(ctx, r.From.Documents(), r.To.Documents(), backups, true) },
		func() error { return each(ctx, backups, backupWorkers, r.rekeyBackup) },
		func() error { return r.rekeyInBatches(ctx, apart) },
		func() error { return r.rekeySegments(ctx, overlapping, 1) },
		func() error { return each(ctx, kits, backupWorkers, r.rekeyKit) },
		func() error { return r.copyMarks(ctx, catalog) },
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return &r.result, nil
}

// prepareTarget checks the options, and prepares To. It returns the catalog of From.
func (r *run) prepareTarget(ctx context.Context) (*repo.Catalog, error) {
	switch err := errors.Join(r.From.CheckPolicy(), r.To.CheckPolicy()); {
	case err != nil:
		return nil, err
	case r.To.Trust() == nil || r.To.Trust().Signer == nil:
		return nil, fail.New(fail.Usage, errors.New("rekey needs a Signer in the target's policy"), "")
	case len(r.Recipients) == 0:
		return nil, fail.New(fail.Usage, errors.New("rekey needs recipients: it cannot remove encryption"),
			"pass the new public keys: --recipient age1...")
	case len(r.Identities) == 0:
		return nil, fail.New(fail.Usage, errors.New("rekey needs the identity that opens the backups now"),
			hint.PassIdentity)
	}
	signer, err := r.To.Trust().Signer()
	if err != nil {
		return nil, err
	}
	r.result = Result{
		From: r.From.Store().String(), To: r.To.Store().String(), Signer: signer.Key(),
		Problems: []verify.Damage{},
	}
	for _, to := range r.Recipients {
		r.result.Recipients = append(r.result.Recipients, fmt.Sprint(to))
	}
	catalog, err := r.From.FoldedCatalog(ctx)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(repo.UnreadableIdentity(ctx, r.From), repo.NewerIdentity(ctx, r.From)); err != nil {
		return nil, damage.Wanting(ctx, err)
	}
	if _, ok := r.From.Identity(); !ok || len(catalog.Backups()) == 0 {
		return nil, fail.New(fail.Wanting, fmt.Errorf("%w in %s", point.ErrNone, r.From.Store()),
			hint.F("{steward backup list}"))
	}
	if err := r.claimTarget(ctx); err != nil {
		return nil, err
	}
	if err := r.copyDocuments(ctx); err != nil {
		return nil, err
	}
	there, err := r.To.FoldedCatalog(ctx)
	if err != nil {
		return nil, err
	}
	r.there = timeline.WithArchive(there)
	return catalog, nil
}

// each calls f for the items in their order, with some calls at once.
func each[T any](ctx context.Context, items []T, workers int, f func(context.Context, T) error) error {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	for _, item := range items {
		if gctx.Err() != nil {
			break
		}
		g.Go(func() error { return f(gctx, item) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// outcome is what became of one object. The zero value means that To has it already.
type outcome struct {
	bytes     int64
	encrypted bool
}

// record counts an object. It returns the error unless that is about this object alone.
func (r *run) record(ctx context.Context, count *Count, key string, o outcome, err error) error {
	_, about := damage.Of(ctx, err)
	if err != nil && !about && !errors.Is(err, envelope.ErrNoIdentity) && !errors.Is(err, store.Exists) {
		return fmt.Errorf("rekey %s: %w", key, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.From.Trust().PassOverError(err):
		r.result.Ignored++
	case err != nil:
		at, _ := slices.BinarySearchFunc(r.result.Problems, key, byKey)
		r.result.Problems = slices.Insert(r.result.Problems, at,
			verify.Damage{Key: key, Problem: err.Error()})
		r.result.Hint = r.result.Hint.Or(fail.AdviceOf(err))
	case o.bytes == 0:
		count.Skipped++
	default:
		count.Written++
		if r.result.Bytes += o.bytes; !o.encrypted {
			r.result.Unencrypted++
		}
	}
	return nil
}

// advance reports that some bytes of From are done with.
func (r *run) advance(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.done += n
	r.Progress.Report("rekey", r.done, r.total)
}

func byKey(d verify.Damage, key string) int { return cmp.Compare(d.Key, key) }
