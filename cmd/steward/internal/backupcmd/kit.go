package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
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
		Changes: command.ChangesBackups, Preserves: true,
		OnlyShows: func(*command.Call) bool { return o.list || (o.optional && o.unchanged) },
		Run:       o.run,
	}
}

// listedKit is a kit in a list.
type listedKit struct {
	*kit.Manifest
	Signed trust.Verdict `json:"signed"`
}

func listKits(ctx context.Context, s *command.Session) error {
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

// storedKit is the outcome for one repository.
type storedKit struct {
	*kit.Manifest
	Store   string        `json:"store"`
	Stored  bool          `json:"stored"` // false: the newest version is the same
	Files   int           `json:"files"`
	Missing []kit.Missing `json:"missing,omitempty"`
}

func (o *kitOptions) run(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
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
func (o *kitOptions) storeKits(ctx context.Context, s *command.Session) error {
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
	var all []storedKit
	for i := range clusters {
		r, err := s.OpenMeant(ctx, st, clusters[i].Name)
		if err != nil {
			return err
		}
		one, err := putKit(ctx, s, r, &clusters[i])
		if err != nil {
			return err
		}
		all = append(all, one)
	}
	o.unchanged = !slices.ContainsFunc(all, func(k storedKit) bool { return k.Stored })
	return s.Answer(all, func(p *term.Page) {
		for _, k := range all {
			k.printStored(p)
		}
	})
}

func (k storedKit) printStored(p *term.Page) {
	state := "stored as " + term.Bytes(k.Object.Size)
	if !k.Stored {
		state = "unchanged since " + term.Time(k.Time())
	}
	p.Line("%s  node kit of %s, %s, %s", k.ID, k.Host, term.Counted(k.Files, "file", "files"), state)
	for _, m := range k.Missing {
		p.Line("  without %s: %s", m.Path, m.Why)
	}
}

// putKit collects this machine's kit and stores it, unless it is there already.
func putKit(ctx context.Context, s *command.Session, r *repo.Repo, cl *config.Cluster) (
	out storedKit, err error,
) {
	to, err := s.Config.Recipients()
	if err != nil {
		return out, err
	}
	m := s.Machine()
	k, err := kit.Collect(m,
		kit.Options{Paths: cl.Kit.Paths, CAKeys: cl.Kit.CAKeys, URLs: s.Config.URLSources(m.Root)})
	if err != nil {
		return out, fmt.Errorf("collect the node kit: %w", err)
	}
	if err := checkOwnRepository(ctx, r, m); err != nil {
		return out, err
	}
	archive, err := k.Archive()
	if err != nil {
		return out, err
	}
	out = storedKit{Store: r.Store().String(), Files: k.Files(), Missing: k.Missing}
	kits := kit.StoreOf(r.Documents())
	out.Manifest, out.Stored, err = kits.Put(ctx, command.Hostname(), archive, to, time.Now())
	return out, err
}

// checkOwnRepository refuses the repository of another cluster, such as that of a staging clone with the same
// host names. The IDs are those in the WALs of this machine's etcds.
func checkOwnRepository(ctx context.Context, r *repo.Repo, m *host.Machine) error {
	if _, ok := r.Identity(); !ok {
		return nil
	}
	var refused error
	for i := range m.Etcds {
		id, err := m.Whose(&m.Etcds[i])
		if err != nil {
			continue
		}
		if refused = r.Admit(ctx, object.ClusterID(id.Cluster), time.Now()); refused == nil {
			return nil
		}
	}
	return refused
}

// StoreKit makes sure that a repository has this machine's current kit.
func StoreKit(ctx context.Context, s *command.Session, r *repo.Repo, cl *config.Cluster) error {
	_, err := putKit(ctx, s, r, cl)
	return err
}

// AddKit stores the kit after a backup. Without it, the backup is still good.
func AddKit(ctx context.Context, s *command.Session, r *repo.Repo) {
	cl, err := s.Cluster()
	if err != nil || s.Config.Encryption.None || os.Geteuid() != 0 {
		return
	}
	k, err := putKit(ctx, s, r, cl)
	switch {
	case err == nil && k.Stored && k.Files == 0:
		s.Note("the node kit of %s is empty: the cluster's token and configuration need kit.ca_keys", k.Host)
	case err == nil && k.Stored:
		s.Note("node kit of %s stored: %s", k.Host, term.Counted(k.Files, "file", "files"))
	case err != nil && !errors.Is(err, kit.ErrNothing):
		s.Warn("no node kit stored: %v; hint: %s", err, fail.AdviceOf(err))
	}
}
