package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

func BackupVerifyCommand() *cli.Command {
	return &cli.Command{
		Name:      "verify",
		Usage:     "read backups again and check every byte",
		ArgsUsage: "[ID|newest...]",
		Description: `Verifies the newest backup, or the named ones. With an identity, it also decrypts them, opens the databases, runs bbolt's check and compares them
with their manifests. Without one, RESULT is "bytes only".
The change log is verified after each of these backups, and wherever it never was before: no revision may be missing or have two versions.
With --deep, each backup is restored with stock etcdutl into a scratch etcd on loopback and read back. The change log is proven by rebuilding databases
and comparing them with the hashes of the cluster's members.
The newest node kit of each master is verified as well: with an identity, also whether it and the backup can restore an empty machine.
` + "`steward backup list`" + ` shows the results. Exits with 3 if anything is damaged or missing, and otherwise with 4 if a backup was skipped because no trusted host has signed it.

   steward backup verify --identity steward-identity.txt
   steward backup verify --deep --last 3 --identity steward-identity.txt
   steward backup verify --all                       (bytes only: needs no identity)`,
		Flags: []cli.Flag{
			command.BoolFlag("all", "verify every backup"),
			&cli.IntFlag{
				Name: "last", Aliases: []string{"n"}, Usage: "verify this `NUMBER` of the newest backups",
				DefaultText: "1",
			},
			command.BoolFlag("deep",
				"also restore into a scratch etcd, and prove the change log by rebuilding databases"),
			command.WithoutFlag(),
			command.SpoolFlag(),
		},
		Action: command.Configured(backupVerify),
	}
}

func backupVerify(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
	o, err := verifyOptions(ctx, s)
	if err != nil {
		return err
	}
	o.Progress = s.Bars.Update
	rep, err := verify.Run(ctx, o)
	if err != nil {
		return err
	}
	if err := s.Answer(rep, func(p *term.Page) { verifyPage(p, rep, time.Now()) }); err != nil {
		return err
	}
	noteLoose(s.Call, rep.Unfinished, rep.Missing, rep.Strange)
	noteImplausible(s.Call, rep.Implausible, rep.ImplausibleCount)
	noteVerified(s.Call, rep)
	if rep.OK {
		return nil
	}
	n := len(rep.Problems()) + rep.ImplausibleCount - len(rep.Implausible)
	if n == 0 {
		return refusedBackups(rep)
	}
	return command.Wanting(adviseOnDamage(ctx, o.Repo, rep).String(),
		"%s damaged or missing in %s", term.Counted(n, "object is", "objects are"), rep.Store)
}

// adviseOnDamage asks for a new backup only while none follows the damage. Otherwise the advice would be a
// circle: the next verification finds the same objects.
func adviseOnDamage(ctx context.Context, r *repo.Repo, rep *verify.Report) hint.Text {
	// The last backup of the report can be an imported file, which a restore would not use.
	if d, err := backup.Show(ctx, r, point.Newest); err == nil && followsDamage(d.Manifest, rep) {
		return hint.F("delete nothing; the newest backup, %s, is intact: check the store's disks, and replace the damaged objects from a copy if you have one",
			d.Manifest.ID)
	}
	return hint.F("delete nothing; take a good backup now: {steward backup create}")
}

// followsDamage reports whether a backup was found intact, and no later backup or change is damaged.
func followsDamage(m *manifest.Manifest, rep *verify.Report) bool {
	later := func(f verify.ChangesFinding) bool { return f.Last > m.Database.Revision }
	for _, log := range rep.Changes {
		if log.Timeline == m.Timeline && slices.ContainsFunc(log.Findings, later) {
			return false
		}
	}
	return slices.ContainsFunc(rep.Backups, func(v verify.Verdict) bool { return v.ID == m.ID && v.OK }) &&
		!slices.ContainsFunc(rep.Backups, func(v verify.Verdict) bool { return v.ID > m.ID && !v.OK }) &&
		!slices.ContainsFunc(rep.Missing, func(l verify.Loose) bool { return l.ID > m.ID })
}

// refusedBackups returns the error of a verification that has found no damage, but has skipped backups.
func refusedBackups(rep *verify.Report) error {
	n, hint := 0, "see who signed them: steward backup trust list"
	for _, v := range rep.Backups {
		if v.Refused() {
			n++
		}
		if v.Result == verify.ResultUnsigned {
			hint = "if a release without signatures wrote them: steward backup trust adopt"
		}
	}
	return fail.Refused(command.Answered(fmt.Errorf("%s not verified: not signed by a trusted host",
		term.Counted(n, "backup was", "backups were"))), hint)
}

func verifyOptions(ctx context.Context, s *command.Session) (o verify.Options, err error) {
	o = verify.Options{
		IDs: command.BackupIDs(s.Args().Slice()), All: s.Bool("all"), Last: s.Int("last"), Host: command.Hostname(),
		Without: strings.Join(s.Words("without-segment"), ","), OpenKits: true,
	}
	switch {
	case len(o.IDs) > 0 && (o.All || s.IsSet("last")), o.All && s.IsSet("last"):
		return o, s.Usage("IDs, --last and --all are mutually exclusive")
	case s.IsSet("last") && o.Last < 1:
		return o, s.Usage("--last %d: want 1 or more", o.Last)
	}
	if o.Identities, o.Scratch, o.Repo, err = s.ForReading(ctx); err != nil || !s.Bool("deep") {
		return o, err
	}
	if len(o.Identities) == 0 && !isUnencrypted(ctx, s, o.Repo) {
		return o, fail.New(fail.Usage, errors.New("--deep needs an identity to decrypt the backups"),
			"--identity FILE, or --no-encryption if they are not encrypted")
	}
	o.Boot = command.DeepBoot()
	return o, nil
}

// isUnencrypted reports whether backups need no identity. If no setting says so, the newest backup decides.
func isUnencrypted(ctx context.Context, s *command.Session, r *repo.Repo) bool {
	if e := s.Config.Encryption; e.None || len(e.Recipients) > 0 || e.RecipientsFile != "" {
		return e.None
	}
	m, err := command.NewestManifest(ctx, r)
	return err == nil && len(m.Object.Recipients) == 0
}
