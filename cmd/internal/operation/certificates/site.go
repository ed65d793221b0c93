package certificates

import (
	"context"
	"fmt"
	"path"
	"time"

	"filippo.io/age"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/renew"
)

// SiteOptions loosen the checks of the commands that replace this machine's certificates without a plan.
type SiteOptions struct{ AllowNewNames, TrustSubject bool }

// OpenSite returns the certificates of this machine's etcd.
func (o *SiteOptions) OpenSite(c *session.Session) (*renew.Site, error) {
	site, err := renew.OpenSite(c.Machine(), c.EtcdName(), config.DaemonClusters, c.Note)
	if err == nil {
		site.AllowNewNames, site.TrustSubject = o.AllowNewNames, o.TrustSubject
		site.DryRun = c.Flags.DryRun
	}
	return site, err
}

// ReplacedFiles is the part of an answer that lists certificate files.
type ReplacedFiles struct {
	Changes []renew.FileChange `json:"changes"`
	DryRun  bool               `json:"dry_run"`
}

// PrintChanges lists the files.
func (a ReplacedFiles) PrintChanges(p *term.Page) {
	if len(a.Changes) == 0 {
		p.Line("no file of this machine needs to be replaced")
		return
	}
	t := term.NewTable("new file", "valid until", "+previous files")
	for _, c := range a.Changes {
		t.Row(c.File, c.NotAfter.UTC().Format(time.DateOnly), c.Kept)
	}
	p.Table(t)
	for _, c := range a.Changes { // not a column, which could be left out or cut off
		for _, line := range term.Wrap(fmt.Sprintf("%s is for %q", path.Base(c.File), c.Subject), 80) {
			p.Line("%s", line)
		}
	}
	if a.DryRun {
		p.Line("dry run: no file was replaced")
	}
}

// ConfirmChanges shows the files, and asks.
func (a ReplacedFiles) ConfirmChanges(ctx context.Context, c *session.Session, question string) error {
	if err := c.PreviewUnlessYes(a.PrintChanges); err != nil {
		return err
	}
	return c.Confirm(ctx, question)
}

// CAOptions name a CA. The zero value is the one in the default directory, or that of this machine's etcd.
type CAOptions struct {
	Path, Key string
	// loaded is kept once its key was read, which may have come from standard input.
	loaded *pki.Authority
}

// Load returns the CA. It has a key if and only if withKey is set.
func (o *CAOptions) Load(ctx context.Context, s *session.Session, withKey bool,
) (a *pki.Authority, err error) {
	if a = o.loaded; a == nil {
		path, key := o.Path, o.Key
		if path == "" {
			if path, err = pki.FindCA(s.Machine(), s.EtcdName(), withKey && key == ""); err != nil {
				return nil, err
			}
		}
		a, err = pki.LoadCA(path, pki.KeyOptions{
			Key: key, Stdin: s.Stdin, NoKey: !withKey && key != "-",
			Identities: func() ([]age.Identity, error) { return s.IdentitiesOrAsk(ctx) },
		})
		if err != nil {
			return nil, err
		}
	}
	if a.Key != nil {
		o.loaded = a
	}
	if !withKey {
		return &pki.Authority{Cert: a.Cert, Chain: a.Chain}, nil
	}
	return a, nil
}
