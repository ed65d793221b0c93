package backupcmd

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/backups"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

type kitOptions struct {
	list, optional bool
	// unchanged keeps the timer's frequent runs out of the audit log.
	unchanged bool
}

func kitCommand() *command.Spec {
	o := new(kitOptions)
	return &command.Spec{
		Name:    "kit",
		Summary: "store what this master needs beside a snapshot: certificates, configurations, manifests",
		Help: `Run it as root on a master; steward-kit.timer does so every 15 minutes. The kit has
every file that etcd, the control plane and the kubelet use, always encrypted.`,
		Details: `An unchanged kit is not stored again. docs/restore/new-machines.md has the
details.`,
		Examples: []string{"steward backup kit", "steward backup kit --list"},
		Flags: []*command.Flag{
			command.Bool(&o.list, "list", "list the stored kits of all hosts instead"),
			command.Bool(&o.optional, "optional",
				"succeed without a kit on a machine that is no master, or without encryption"),
		},
		Uses:    command.Store | command.Sealing,
		Changes: session.ChangesBackups, Preserves: true,
		OnlyShows: func() bool { return o.list || (o.optional && o.unchanged) },
		Run:       o.run,
	}
}

// listedKit is a kit in a list.
type listedKit struct {
	*kit.Manifest
	Signed trust.Verdict `json:"signed"`
}

func listKits(ctx context.Context, s *command.Call) error {
	r, err := s.Repository(ctx)
	if err != nil {
		return err
	}
	found, err := kit.StoreOf(r.Documents()).All(ctx)
	if err != nil {
		return err
	}
	all := make([]listedKit, 0, len(found))
	for _, k := range found {
		all = append(all, listedKit{k, k.Signed})
	}
	return s.Answer(all, func(p *term.Page) {
		t := term.NewTable("host", "id", "since", ">stored", "signed by")
		for _, k := range all {
			t.Row(k.Host, k.ID, term.Time(k.Time()), term.Bytes(k.Object.Size), k.Signed)
		}
		p.Table(t)
	})
}

func (o *kitOptions) run(ctx context.Context, s *command.Call) error {
	session.BoundMemory()
	if o.list {
		return listKits(ctx, s)
	}
	err := o.storeKits(ctx, s)
	if o.optional && (errors.Is(err, kit.ErrNothing) || errors.Is(err, kit.ErrHeld) ||
		errors.Is(err, kit.ErrUnencrypted)) {
		s.Note("no node kit stored: %v", err)
		return nil
	}
	return err
}

// storeKits stores the kit in the repository of every configured cluster, so that each can restore alone.
func (o *kitOptions) storeKits(ctx context.Context, s *command.Call) error {
	clusters := s.Config.Clusters
	if s.ClusterName() != "" {
		cl, err := s.Cluster()
		if err != nil {
			return err
		}
		clusters = []config.Cluster{*cl}
	}
	st, err := s.OpenStore(ctx)
	if err != nil {
		return err
	}
	var all []backups.StoredKit
	for i := range clusters {
		r, err := s.OpenMeant(ctx, st, clusters[i].Name)
		if err != nil {
			return err
		}
		one, err := backups.StoreKit(ctx, s.Session, r, &clusters[i])
		if err != nil {
			return err
		}
		all = append(all, one)
	}
	o.unchanged = !slices.ContainsFunc(all, func(k backups.StoredKit) bool { return k.Stored })
	return s.Answer(all, func(p *term.Page) {
		for _, k := range all {
			printKit(p, k)
		}
	})
}

func printKit(p *term.Page, k backups.StoredKit) {
	state := "stored as " + term.Bytes(k.Object.Size)
	if !k.Stored {
		state = "unchanged since " + term.Time(k.Time())
	}
	p.Line("%s  node kit of %s, %s, %s", k.ID, k.Host, term.Counted(k.Files, "file", "files"), state)
	for _, m := range k.Missing {
		p.Line("  without %s: %s", m.Path, m.Why)
	}
}
