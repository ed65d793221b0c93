package repo

import (
	"context"
	"errors"
	"fmt"
	"io"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
)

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
