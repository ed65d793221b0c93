package source

import (
	"context"
	"fmt"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
)

// Objects say how the Kubernetes objects of a backup are read.
type Objects struct {
	File    File
	Standby session.StandbyOptions

	Prefix, EncryptionConfig string
}

// Kube returns the prefix and the keys of encryption at rest. It searches the node kits of view's repository.
func (o *Objects) Kube(ctx context.Context, c *session.Session, view backup.ViewOptions,
) (_ kube.Options, err error) {
	search := kube.KeyringOptions{Root: "/", Repo: view.Repo, Identities: view.Identities, Note: c.Note}
	if o.EncryptionConfig != "" {
		if search.Given, err = kube.ReadEncryptionConfig(o.EncryptionConfig); err != nil {
			return kube.Options{}, fail.New(fail.Usage, fmt.Errorf("--encryption-config: %w", err),
				"pass the file of kube-apiserver's --encryption-provider-config")
		}
	}
	return kube.Options{Prefix: o.Prefix, Keys: kube.NewKeyring(ctx, search)}, nil
}

// OpenRepo opens the file, or else the store.
func (o *Objects) OpenRepo(ctx context.Context, s *session.Session, q *Request,
) (*keys.Repo, error) {
	r, _, err := o.OpenRepos(ctx, s, q, o.File.Name, o.File.Name)
	return r, err
}

// OpenRepos opens two files, or the store for "". The first result has the keys for both.
func (o *Objects) OpenRepos(ctx context.Context, s *session.Session, q *Request, a, b string,
) (first, second *keys.Repo, err error) {
	if a == "" || b == "" {
		if s.TypedIdentities, err = s.IdentitiesOrAsk(ctx); err != nil {
			return nil, nil, err
		}
	}
	if first, second, err = o.File.OpenSides(ctx, s, &o.Standby, q, a, b); err != nil {
		return nil, nil, err
	}
	kits := first.View
	if kits.Repo == nil {
		kits = second.View
	}
	first.Kube, err = o.Kube(ctx, s, kits)
	return first, second, err
}

// OpenAt fetches a restore point, and reports which one it is. The caller must close the result.
func (o *Objects) OpenAt(ctx context.Context, s *session.Session, at point.Point,
) (*keys.Objects, error) {
	r, err := o.OpenRepo(ctx, s, Read(at))
	if err != nil {
		return nil, err
	}
	l, err := r.Locate(ctx, at)
	if err != nil {
		return nil, err
	}
	s.NotePoint("", l.Resolved())
	return r.OpenObjects(ctx, l)
}
