package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"filippo.io/age"
	"github.com/urfave/cli/v2"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/envelope"
	"etcd-steward/backup/repo/kits"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/term"
	"etcd-steward/restore/install"
	"etcd-steward/restore/move"
)

func restoreKitCommand() *cli.Command {
	return &cli.Command{
		Name:  "kit",
		Usage: "put a master's certificates, configurations and manifests on an empty machine",
		Description: `The kit must be signed by its host. It changes only the places of etcd, Kubernetes and the container runtime, keeps the files that it
replaces, and starts what ran on that host, except for etcd, which waits for data. Expired certificates are issued again; without the key of
their authority, signing requests are written. Then it prints what is missing, and the next command.
With --to DIR, it only writes everything below an empty directory. docs/restore/new-machines.md has the details.
With --map, the kit is rewritten for other names and addresses. The command is the same on all new machines: see docs/restore/new-machines.md.

   steward restore kit --host m2 --dry-run --store s3://backups/prod --identity steward-identity.txt
   steward restore kit --map m1=n1@10.1.0.11,m2=n2@10.1.0.12,m3=n3@10.1.0.13`,
		Flags: []cli.Flag{
			command.TextFlag("host", "`NAME` of the host whose kit is restored (default: this machine's)"),
			command.TextFlag("id", "`ID` of an older version (default: the newest)"),
			command.TextFlag("to", "write to an empty `DIR` instead of the machine"),
			command.BoolFlag("check",
				"only check whether this kit and the newest backup can restore an empty machine"),
			mapFlag(""),
			caKeyFlag(),
			command.ListFlag("signed", "`FILES` with the certificates for the signing requests of an earlier run"),
			command.DryRunFlag(), command.SpoolFlag(), command.StateFlag(),
		},
		Action: command.Configured(func(ctx context.Context, s *command.Session) error {
			if err := command.FallBack(ctx, s, point.Point{}); err != nil {
				return err
			}
			return restoreKit(ctx, s)
		}),
	}
}

func caKeyFlag() cli.Flag {
	return command.ListFlag("ca-key", "`FILES` with private keys of authorities, to issue a node kit's certificates")
}

// restoredKit is the answer of restore kit.
type restoredKit struct {
	*kits.Kit
	*install.Plan
	Problems []kit.Problem `json:"problems"`
	Missing  []kit.Missing `json:"missing"`
	Started  []string      `json:"started,omitempty"`
	Next     []string      `json:"next,omitempty"`

	Map        *move.Map     `json:"map,omitempty"`
	Rewritten  []string      `json:"rewritten,omitempty"` // files that the map changes
	Renewals   []kit.Renewal `json:"certificates,omitempty"`
	NeededKeys []string      `json:"needed_keys,omitempty"`

	repo       *repo.Repo
	identities []age.Identity
	args       []string // of the command that restores this kit
}

func restoreKit(ctx context.Context, s *command.Session) error {
	if s.String("allow-unsigned") != "" && writesKit(s) {
		return s.Usage("--allow-unsigned needs --to DIR: an untrusted kit is never written to the machine")
	}
	out, content, err := openKit(ctx, s)
	if err != nil {
		return err
	}
	if s.Bool("check") {
		more, err := checkEncryption(ctx, s, out, content)
		if err != nil {
			return err
		}
		out.Problems = append(out.Problems, more...)
		if err := s.Answer(out, out.printCheck); err != nil || len(out.Problems) == 0 {
			return err
		}
		return command.Wanting("", "%s found in the node kit of %s",
			term.Counted(len(out.Problems), "problem", "problems"), out.Host)
	}
	if out.Plan, err = planKit(s, content); err != nil {
		return err
	}
	if s.Bool("dry-run") {
		if err := s.Answer(out, out.printPlan); err != nil {
			return err
		}
		s.Note("dry run: nothing was changed")
		return nil
	}
	if !s.Bool("yes") {
		if err := s.Preview(out.printPlan); err != nil {
			return err
		}
	}
	if err := s.Confirm(ctx, "Restore it to "+cmp.Or(out.Dir, "this machine")+"?"); err != nil {
		return err
	}
	if err := executeKit(ctx, s, out, content); err != nil {
		return err
	}
	if out.Dir == "" {
		out.Next = afterKit(s, host.Detect("/"), out.Map)
	}
	return s.Answer(out, out.printResult)
}

// executeKit writes the files, and starts the programs of the machine.
func executeKit(ctx context.Context, s *command.Session, out *restoredKit, content *kit.Kit) (err error) {
	if out.Dir == "" {
		if err := recordKit(s, out); err != nil {
			return err
		}
		if err := install.HoldEtcds(ctx, setup.NewControl(host.Detect("/"))); err != nil {
			return err
		}
		if out.Plan, err = planKit(s, content); err != nil {
			return err
		}
	}
	if err := out.Execute(ctx); err != nil {
		return err
	}
	if out.Dir == "" {
		m := host.Detect("/")
		if out.Started, err = out.Boot(ctx, setup.NewControl(m)); err != nil {
			return fail.Hint(fmt.Errorf("the files are restored, but not everything was started: %w", err),
				cmp.Or(fail.HintOf(err), "run the same command again"))
		}
		return os.Remove(filepath.Join(s.StateDir(), unfinishedKit))
	}
	return nil
}

// writesKit reports whether the command restores a kit to this machine.
func writesKit(s *command.Session) bool { return s.String("to") == "" && !s.Bool("check") }

// openKit finds, decrypts and reads the requested kit. Another version of this machine's kit keeps its map.
func openKit(ctx context.Context, s *command.Session) (out *restoredKit, content *kit.Kit, err error) {
	var id object.SnapshotID
	if version := s.String("id"); version != "" {
		if id, err = object.ParseSnapshotID(version); err != nil {
			return nil, nil, fail.New(fail.Usage, err, "")
		}
	}
	out, from, err := locateKit(ctx, s)
	if err != nil {
		return nil, nil, err
	}
	if id != "" && out.Map == nil && writesKit(s) && waitingKit(s).Host == from {
		if out.Map, err = savedMap(s); err != nil {
			return nil, nil, err
		}
	}
	content, err = out.loadKit(ctx, s, from, id)
	return out, content, err
}

// locateKit opens the repository, resolves the map, and returns the host whose kit is requested.
func locateKit(ctx context.Context, s *command.Session) (out *restoredKit, from string, err error) {
	out = &restoredKit{}
	if out.Map, err = typedMap(s); err != nil {
		return nil, "", err
	}
	if out.identities, err = s.IdentitiesOrAsk(ctx); err != nil {
		return nil, "", err
	}
	if out.repo, err = s.Repository(ctx); err != nil {
		return nil, "", err
	}
	from, err = out.chooseHost(ctx, s)
	return out, from, err
}

// loadKit reads a kit, and returns its content as it will be written.
func (k *restoredKit) loadKit(ctx context.Context, s *command.Session, from string, id object.SnapshotID) (
	content *kit.Kit, err error,
) {
	if k.Kit, content, err = readKit(ctx, kits.Of(k.repo.Documents()), from, id, k.identities); err != nil {
		if writesKit(s) {
			err = hintKitTrust(err)
		}
		return nil, err
	}
	k.Missing, k.args = content.Missing, []string{"--host", k.Host, "--id", string(k.ID)}
	k.NeededKeys = content.NeededKeys()
	if k.Map != nil {
		k.args = append(k.args, "--map", k.Map.Text)
	}
	k.args = slices.Concat(k.args, command.RepeatArgs(s, "ca-key", "signed"), s.CommonArgs())
	return content, k.adaptKit(s, content)
}

// readKit returns a host's newest kit, or the one with an ID, and its content.
func readKit(ctx context.Context, all kits.Kits, host string, id object.SnapshotID, ids []age.Identity) (
	*kits.Kit, *kit.Kit, error,
) {
	found, err := all.Find(ctx, host, id)
	if err != nil {
		return nil, nil, err
	}
	archive, err := all.Open(ctx, found, ids)
	if errors.Is(err, envelope.ErrDamaged) {
		err = fail.New(fail.Wanting, err, "restore an older version with --id; if this one was overwritten, "+
			"docs/reference/security.md recovers it")
	}
	if err != nil {
		return nil, nil, err
	}
	k, err := kit.Read(archive)
	if err != nil {
		return nil, nil, fail.Refused(fmt.Errorf("node kit %s of %s: %w", found.ID, found.Host, err),
			"its host may be compromised: restore an older one with --id, and see `steward backup trust`")
	}
	return found, k, nil
}

func planKit(s *command.Session, k *kit.Kit) (*install.Plan, error) {
	if dir := s.String("to"); dir != "" {
		return install.PrepareDir(k, dir)
	}
	if os.Geteuid() != 0 && !s.Bool("dry-run") {
		return nil, fail.New(fail.Usage, errors.New("only root can restore a kit to the machine"),
			"run it as root, or pass --to DIR")
	}
	for _, url := range k.Peers {
		if err := address.CheckHere(url); err != nil && !address.IsLoopback(url) {
			return nil, fail.Refused(fmt.Errorf("the kit is for another machine: %w", err),
				"give this machine the address of "+k.Host+", name its new one with --map OLD=NEW@IP, or "+
					"restore to another directory: --to DIR")
		}
	}
	return install.Prepare(k, host.Detect("/"), time.Now())
}
