package restorecmd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/restore"
)

type verifyOptions struct {
	point            command.PointOptions
	standby          session.StandbyOptions
	clusterID, first string
}

func verifyCommand() *command.Spec {
	v := new(verifyOptions)
	return &command.Spec{
		Name: "verify", Args: "[MEMBER]", Summary: "compare running members with their restore point",
		Help: `Rebuilds the point from which the running cluster was restored, and compares it with the newest
HashKV in its change log. Then reads every key back from MEMBER, or from all members. Exits with 3 if a key or
the HashKV differs, and with 1 if some keys could not be compared.`,
		Details: `Clients can write meanwhile. Run it after each restore with --standby, before etcd's next
compaction: kube-apiserver requests one about ten minutes after its start. Users, roles and the TTLs of leases
are not compared. The restore point is the one that the restore has recorded, unless --cluster-id, --id,
--to-revision and --first-revision name it.`,
		Examples: []string{"steward restore verify --identity steward-identity.txt"},
		Flags:    append(v.originFlags(), v.point.WithoutFlag(), command.NoStandbyFlag(&v.standby)),
		Uses:     command.Reading | command.Etcd | command.Spool,
		Run:      v.run,
	}
}

func (v *verifyOptions) originFlags() []*command.Flag {
	return []*command.Flag{
		command.String(&v.clusterID, "cluster-id", "`HEX` ID of the restored cluster"),
		command.String(&v.point.ID, "id", "the snapshot `BACKUP` that was restored"),
		command.String(&v.point.Revision, "to-revision", "the `REVISION` that was restored"),
		command.String(&v.first, "first-revision", "the `REVISION` that it was bumped to"),
	}
}

func (v *verifyOptions) run(ctx context.Context, s *command.Call) (err error) {
	o := restore.ReadbackOptions{
		Without: strings.Join(v.point.Without, ","), StandbyCache: v.standby.Cache(s.Session),
		Progress: s.Bars.Update, Located: func(p point.Resolved) { s.NotePoint("", p) },
		Note: func(n string) { s.Note("%s", n) },
	}
	if o.Origin, err = v.namedOrigin(s); err != nil {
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
	if id := object.ClusterID(o.View.Agreed().ClusterID); o.Origin == (restore.Origin{}) {
		if o.Origin, err = restore.FindOrigin(ctx, o.Repo, id); err != nil {
			return err
		}
	}
	res, err := restore.ReadBack(ctx, o)
	if err != nil {
		return err
	}
	if err := s.Answer(res, func(p *term.Page) { readbackPage(p, res) }); err != nil {
		return err
	}
	return v.readbackVerdict(s, res)
}

// namedOrigin returns the origin that the flags name; the zero one without them.
func (v *verifyOptions) namedOrigin(s *command.Call) (o restore.Origin, err error) {
	flags := command.Variables(v.originFlags())
	if !s.Given(flags...) {
		return o, nil
	}
	for _, f := range flags {
		if !s.Given(f) {
			return o, s.Usage("missing flag: %s", s.FlagName(f))
		}
	}
	at, err := v.point.Point(s)
	if err != nil {
		return o, err
	}
	if at.Revision == 0 || at.Revision == object.RevisionMax {
		return o, s.Usage("--to-revision %q: want the revision that was restored", v.point.Revision)
	}
	first, err := strconv.ParseInt(v.first, 10, 64)
	if o.Snapshot, o.Revision, o.First = at.ID, at.Revision, object.Revision(first); err != nil ||
		o.First < o.Revision {
		return o, s.Usage("--first-revision %q: want %d or more", v.first, o.Revision)
	}
	if o.ClusterID, err = object.ParseClusterID(v.clusterID); err != nil {
		return o, s.Usage("--cluster-id: %v", err)
	}
	return o, nil
}

// findRestoredMembers surveys the cluster, and chooses the members to verify.
func findRestoredMembers(ctx context.Context, s *command.Call, o *restore.ReadbackOptions) (err error) {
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
	if o.Members = o.View.Agreed().Members; len(s.Arguments) == 0 {
		return nil
	}
	named, err := c.Find(s.Arg(0))
	o.Members = []probe.Member{{ID: uint64(named.ID)}}
	return err
}

func readbackPage(p *term.Page, res restore.ReadbackResult) {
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
			p.Line("Differs on %s: %s", command.EscapeBytes([]byte(m.Name), false), command.KeyFormat{}.Shorten(key))
		}
	}
}

// readbackVerdict returns the worst result of any member.
func (v *verifyOptions) readbackVerdict(s *command.Call, res restore.ReadbackResult) error {
	var unread, unknown error
	for _, m := range res.Members {
		switch {
		case m.Different > 0:
			return session.Wanting("stop that member; replace it if a majority is ok, else restore again without --standby (docs/backup/drills.md)",
				"member %s: %s from the restore point", m.Name,
				term.Counted(int(m.Different), "key differs", "keys differ"))
		case m.Err != nil:
			unread = fail.New(fail.Failed, session.Answered(fmt.Errorf("verify member %s: %w", m.Name, m.Err)),
				fail.AdviceOf(m.Err).Or(hint.F("check the member, then try again: {steward health}")))
		case m.Unknown > 0:
			unknown = fail.New(fail.Failed, session.Answered(fmt.Errorf(
				"member %s: cannot compare %s: etcd has compacted revision %d", m.Name,
				term.Counted(int(m.Unknown), "changed key", "changed keys"), res.First)),
				hint.F("review the changes: %s", v.diffCommand(s, res.Origin)))
		}
	}
	return cmp.Or(unread, unknown)
}

// diffCommand returns the command that compares the origin with the present keys of the same cluster.
func (v *verifyOptions) diffCommand(s *command.Call, o restore.Origin) hint.Text {
	return hint.F("{steward keys diff --live --from-id %s --from-revision %d %s %s}", o.Snapshot, o.Revision,
		s.CommonArgs(), s.Repeat(&v.point.Without))
}
