package tlscmd

import (
	"context"
	"fmt"
	"path"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki/renew"
)

// siteOptions loosen the checks of the commands that replace this machine's certificates without a plan.
type siteOptions struct{ allowNewNames, trustSubject bool }

func (o *siteOptions) openSite(c *command.Call) (*renew.Site, error) {
	site, err := renew.OpenSite(c.Machine(), c.EtcdName(), config.DaemonClusters, c.Note)
	if err == nil {
		site.AllowNewNames, site.TrustSubject = o.allowNewNames, o.trustSubject
		site.DryRun = c.Flags.DryRun
	}
	return site, err
}

// replacedFiles is the part of an answer that lists certificate files.
type replacedFiles struct {
	Changes []renew.FileChange `json:"changes"`
	DryRun  bool               `json:"dry_run"`
}

func (a replacedFiles) printChanges(p *term.Page) {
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

func (a replacedFiles) confirmChanges(ctx context.Context, c *command.Call, question string) error {
	if err := c.PreviewUnlessYes(a.printChanges); err != nil {
		return err
	}
	return c.Confirm(ctx, question)
}
