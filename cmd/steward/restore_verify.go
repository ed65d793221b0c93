package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/screen"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/restore"
	"etcd-steward/restore/readback"
)

func restoreVerifyCommand() *cli.Command {
	return &cli.Command{
		Name:      "verify",
		Usage:     "compare running members with their restore point",
		ArgsUsage: "[MEMBER]",
		Description: `Rebuilds the point from which the running cluster was restored, and compares it with the newest HashKV in its change log. Then reads every key
back from MEMBER, or from all members. Clients can write meanwhile. Run it after each restore with --standby, before etcd's next compaction:
kube-apiserver requests one about ten minutes after its start. Users, roles and the TTLs of leases are not compared.
The restore point is the one that the restore has recorded, unless --cluster-id, --id, --to-revision and --first-revision name it.

   steward restore verify --identity steward-identity.txt

Exits with 3 if a key or the HashKV differs, and with 1 if some keys could not be compared.`,
		Flags: []cli.Flag{
			command.TextFlag("cluster-id", "`HEX` ID of the restored cluster"),
			command.TextFlag("id", "the snapshot `BACKUP` that was restored"),
			command.TextFlag("to-revision", "the `REVISION` that was restored"),
			command.TextFlag("first-revision", "the `REVISION` that it was bumped to"),
			command.WithoutFlag(), command.SpoolFlag(), command.NoStandbyFlag(),
		},
		Action: command.Configured(restoreVerify),
	}
}

func restoreVerify(ctx context.Context, s *command.Session) (err error) {
	o := readback.Options{
		Without: strings.Join(s.Words("without-segment"), ","), StandbyCache: command.StandbyCache(s),
		Progress: s.Bars.Update, Located: func(p point.Resolved) { s.NotePoint("", p) },
		Note: func(n string) { s.Note("%s", n) },
	}
	if o.Origin, err = namedOrigin(s); err != nil {
		return err
	}
	if err := findRestoredMembers(ctx, s, &o); err != nil {
		return err
	}
	if s.TypedIdentities, err = s.IdentitiesOrAsk(ctx); err != nil {
		return err
	}
	if o.Identities, o.Scratch, o.Repo, err = s.ForReading(ctx); err != nil {
		return err
	}
	if id := object.ClusterID(o.View.Agreed().ClusterID); o.Origin == (readback.Origin{}) {
		if o.Origin, err = readback.FindOrigin(ctx, o.Repo, id); err != nil {
			return err
		}
	}
	res, err := readback.Run(ctx, o)
	if err != nil {
		return err
	}
	if err := s.Answer(res, func(p *term.Page) { readbackPage(p, res) }); err != nil {
		return err
	}
	return readbackVerdict(s, res)
}

// namedOrigin returns the origin that the flags name; the zero one without them.
func namedOrigin(s *command.Session) (o readback.Origin, err error) {
	flags := []string{"cluster-id", "id", "to-revision", "first-revision"}
	if !slices.ContainsFunc(flags, s.IsSet) {
		return o, nil
	}
	if i := slices.IndexFunc(flags, func(f string) bool { return s.String(f) == "" }); i >= 0 {
		return o, s.Usage("missing flag: --%s", flags[i])
	}
	at, err := s.Point(s.String("id"), "to")
	if err != nil {
		return o, err
	}
	first, err := strconv.ParseInt(s.String("first-revision"), 10, 64)
	if o.Snapshot, o.Revision, o.First = at.ID, at.Revision, object.Revision(first); err != nil ||
		o.First < o.Revision {
		return o, s.Usage("--first-revision %q: want %d or more", s.String("first-revision"), o.Revision)
	}
	if o.ClusterID, err = object.ParseClusterID(s.String("cluster-id")); err != nil {
		return o, s.Usage("--cluster-id: %v", err)
	}
	return o, nil
}

// findRestoredMembers surveys the cluster, and chooses the members to verify.
func findRestoredMembers(ctx context.Context, s *command.Session, o *readback.Options) (err error) {
	if o.Access, err = s.ReadAccess(); err != nil {
		return err
	}
	if o.View, err = probe.Look(ctx, o.Access, probe.Options{}); err != nil {
		return err
	}
	c, err := membership.Read(o.View)
	if err != nil {
		return err
	}
	if id, want := object.ClusterID(c.ID), o.Origin.ClusterID; o.Origin.Snapshot != "" && id != want {
		return fail.Hint(fmt.Errorf("the running cluster is %s, not %s", id, want),
			"start the restored members, and pass them with --endpoints")
	}
	if o.Members = o.View.Agreed().Members; s.NArg() == 0 {
		return nil
	}
	named, err := c.Find(s.Args().First())
	o.Members = []probe.Member{{ID: uint64(named.ID)}}
	return err
}

func readbackPage(p *term.Page, res readback.Result) {
	proof := "none after the snapshot"
	if res.ProvenAt > 0 {
		proof = fmt.Sprintf("HashKV at revision %d matches what a member reported", res.ProvenAt)
	}
	p.Fields("Cluster", fmt.Sprintf("%s, from revision %d on", res.ClusterID, res.First),
		"Restored", fmt.Sprintf("revision %d, HashKV %08x", res.Revision, res.HashKV), "Proof", proof)
	p.Line("")
	t := term.NewTable("member", ">equal keys", ">different", ">unknown", "result")
	for _, m := range res.Members {
		result := "ok"
		if m.Different > 0 {
			result = "DIFFERS"
		} else if m.Err != nil || m.Unknown > 0 {
			result = "incomplete"
		}
		t.Row(m.Name, fmt.Sprint(m.Equal), fmt.Sprint(m.Different), fmt.Sprint(m.Unknown), result)
	}
	p.Table(t)
	for _, m := range res.Members {
		for _, key := range m.Examples {
			p.Line("Differs on %s: %s", screen.Visible([]byte(m.Name), false), screen.KeyFormat{}.Shorten(key))
		}
	}
}

// readbackVerdict returns the worst result of any member.
func readbackVerdict(s *command.Session, res readback.Result) error {
	var unread, unknown error
	for _, m := range res.Members {
		switch {
		case m.Different > 0:
			return command.Wanting("stop that member; replace it if a majority is ok, else restore again without "+
				"--standby (docs/backup/drills.md)",
				"member %s: %s from the restore point", m.Name,
				term.Counted(int(m.Different), "key differs", "keys differ"))
		case m.Err != nil:
			unread = fail.New(fail.Failed, command.Answered(fmt.Errorf("verify member %s: %w", m.Name, m.Err)),
				cmp.Or(fail.HintOf(m.Err), "check the member, then try again: steward health"))
		case m.Unknown > 0:
			unknown = fail.New(fail.Failed, command.Answered(fmt.Errorf(
				"member %s: cannot compare %s: etcd has compacted revision %d", m.Name,
				term.Counted(int(m.Unknown), "changed key", "changed keys"), res.First)),
				"review the changes: "+diffCommand(s, res.Origin))
		}
	}
	return cmp.Or(unread, unknown)
}

// diffCommand returns the command that compares the origin with the present keys of the same cluster.
func diffCommand(s *command.Session, o readback.Origin) string {
	args := append([]string{
		"steward", "keys", "diff", "--live", "--from-id", string(o.Snapshot), "--from-revision",
		fmt.Sprint(o.Revision),
	}, s.CommonArgs()...)
	for _, flag := range []string{"endpoints", "cacert", "cert", "key", "etcd", "without-segment"} {
		if v := s.FlagOrEnv(flag, ""); v != "" {
			args = append(args, "--"+flag, v)
		}
	}
	return restore.Command{Args: args}.String()
}
