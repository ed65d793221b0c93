package restore

import (
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// A fieldList is what a plan or a result prints. Fields without a value are left out.
type fieldList []string

func (l *fieldList) add(name, format string, a ...any) {
	*l = append(*l, name, fmt.Sprintf(format, a...))
}

func (l *fieldList) addAll(name string, values []string) {
	for _, value := range values {
		l.add(name, "%s", value)
	}
}

// addNotes ends with the warnings among the notes, unless the reader has seen them.
func (l *fieldList) addNotes(page *term.Page, notes, warnings []string) {
	l.addAll("Note", without(notes, warnings))
	l.addAll("Warning", page.NewWarnings(warnings...))
}

// Print prints the plan for people.
func (p *Plan) Print(page *term.Page) {
	l := slices.Concat(p.Source.fields(time.Now()), p.Source.details())
	l.add("Standby", "%s", p.StandbyDir)
	l.add("Into", "%s", p.DataDir)
	l.add("WAL", "%s", p.WALDir)
	l.add("Owner", "%s, mode %s", p.Owner, p.Mode)
	l.add("Disk", "%s needed%s, %s free", term.Bytes(max(p.DiskNeed, p.diskPeak)), p.describeLeast(),
		term.Bytes(p.DiskFree))
	member := p.Name
	if p.MemberID != 0 {
		member += fmt.Sprintf(" (%s)", p.MemberID)
	}
	l.add("Member", "%s", member)
	l.add("Cluster", "%s", p.InitialCluster)
	l.add("Token", "%s", tokenText(p.Token, p.TokenFrom))
	if p.ClusterID != 0 {
		l.add("Cluster ID", "%s", p.describeClusterID())
	}
	bump := "no bump: the exact history"
	if p.Bump > 0 {
		bump = fmt.Sprintf("bumped by %d", p.Bump)
	}
	if p.Revision != 0 {
		bump = fmt.Sprintf("%d -> %d, %s", p.Revision, p.NewRevision, bump)
	}
	l.add("Revision", "%s (%s)", bump, p.BumpFrom)
	for _, dir := range p.Leftovers {
		l.add("Removed first", "%s, left by an interrupted restore", dir)
	}
	l.addNotes(page, p.Notes, p.Warnings())
	page.Fields(l...)
}

// tokenText returns the token and where it is from. A random token is that of this run only: a dry run shows
// one that the real run will not have.
func tokenText(token, from string) string {
	if from == tokenRandom {
		from = "random: every run creates another one, and so another cluster ID, unless " +
			"--initial-cluster-token is set"
	}
	if token == "" {
		return "known when the file is read: " + from
	}
	return token + " (" + from + ")"
}

func (s Source) fields(now time.Time) (l fieldList) {
	when := "File of"
	if s.ID != "" {
		when = "Taken"
		l.add("Restore", "backup %s in %s", s.ID, s.Where)
	} else {
		l.add("Restore", "%s (%s; %s)", s.Where, s.Format, s.Origin)
	}
	if s.imported {
		when = "Imported"
	}
	if !s.Taken.IsZero() { // a pipe has no time
		l.add(when, "%s, %s ago", term.Time(s.Taken), term.Age(now.Sub(s.Taken)))
	}
	if !s.asOf.IsZero() {
		bound := ""
		if s.mayBeEarlier {
			bound = ", or earlier"
		}
		l.add("As of", "%s, %s ago%s", term.Time(s.asOf), term.Age(now.Sub(s.asOf)), bound)
	}
	return l
}

// details returns the fields that follow those of fields.
func (s Source) details() (l fieldList) {
	l.add("etcd", "%s", s.EtcdVersion)
	size := ""
	if s.Size > 0 {
		size = fmt.Sprintf("%s, %s to read", term.Bytes(s.Size), term.Bytes(s.Stored))
	}
	if s.Keys > 0 {
		size += ", " + term.Counted(int(s.Keys), "key", "keys")
	}
	l.add("Size", "%s", size)
	if s.Point != nil {
		l.add("Point", "%s", s.Point)
		l.add("Signed by", "%s", s.Point.Signed)
	}
	return l
}

// Print prints the result for people, with the next steps. A terminal gets the routine fields only on a wide
// page.
func (r Result) Print(page *term.Page) {
	l, isFull := r.Source.fields(time.Now()), page.Width == 0 || page.Wide
	if at := r.Source.Point; isFull || at != nil && at.Signed.State != trust.Trusted {
		l = append(l, r.Source.details()...)
	}
	if r.Standby != nil {
		l.add("Standby", "%s", r.Standby)
	}
	l.add("Restored to", "%s in %s, owner %d:%d", r.DataDir, term.Seconds(r.Seconds), r.Owner.UID,
		r.Owner.GID)
	l.add("WAL", "%s", r.WALDir)
	l.add("Member", "%s (%s) of cluster %s", r.Name, r.MemberID, r.ClusterID)
	if isFull {
		l.add("Token", "%s", r.Token)
	}
	compared := " as backed up"
	if r.Rebuilt != nil { // the notes say with what it was compared
		compared = ""
	}
	if leavesUnread(r.Standby) {
		l.add("Revision", "%d, HashKV not computed", r.Revision)
		l.add("Checked", "%s", r.Standby.Unread)
	} else {
		l.add("Revision", "%d, HashKV %08x%s", r.Revision, r.HashKV, compared)
	}
	if r.Bump > 0 {
		l.add("Bumped to", "%d", r.NewRevision)
	}
	l.addAll("Cleared", r.Cleared)
	l.addAll("Kept", r.Kept)
	l.addNotes(page, r.Notes, r.Warnings)
	page.Fields(l...)
	for i, c := range r.Others {
		if i == 0 {
			page.Line("")
			page.Line("On the hosts of the other members:")
		}
		page.Line("  %s", hint.Command{Words: c.Args})
	}
	page.Line("")
	if len(r.Others) == 0 {
		page.Line("Start etcd with:")
	} else {
		page.Line("Then start etcd on all of them, with:")
	}
	page.Line("  %s", hint.Command{Words: r.EtcdFlags})
	if r.Verify != nil {
		page.Line("")
		page.Line("As soon as etcd runs, compare this member with the signed backups:")
		page.Line("  %s", hint.Command{Words: r.Verify})
	}
	if r.Accept != nil {
		PrintAcceptance(page)
	}
}

// PrintAcceptance ends a restore that has left no record which other machines trust.
func PrintAcceptance(page *term.Page) {
	page.Line("")
	page.Line("Other machines see a break in history until you accept this restore.")
	page.Line("Once etcd runs, type this on a trusted master, or with Helm in steward's pod:")
	page.Line("  %s", timeline.AcceptCommand.Elsewhere())
}

// describeLeast follows an estimate of the disk space that is needed.
func (p *Plan) describeLeast() string {
	if least := term.Bytes(p.DiskNeed); p.diskPeak > p.DiskNeed && least != term.Bytes(p.diskPeak) {
		return " (estimated; at least " + least + ")"
	}
	return ""
}

// describeClusterID adds the former ID, which a file does not have.
func (p *Plan) describeClusterID() string {
	if p.OldClusterID == 0 || object.IsArchiveCluster(p.OldClusterID) {
		return p.ClusterID.String()
	}
	return fmt.Sprintf("%s (was %s)", p.ClusterID, p.OldClusterID)
}

// PrintCluster prints, for a restore of the whole cluster, what all its members have in common.
func PrintCluster(p *Plan, page *term.Page) {
	l := p.Source.fields(time.Now())
	l.add("Cluster", "%s", p.InitialCluster)
	l.add("Cluster ID", "%s", p.describeClusterID())
	l.add("Token", "%s (new for this plan)", p.Token)
	l.add("Revision", "%d -> %d, bumped by %d (%s)", p.Revision, p.NewRevision, p.Bump, p.BumpFrom)
	l.add("Disk", "%s needed on each machine%s, %s free here", term.Bytes(max(p.DiskNeed, p.diskPeak)),
		p.describeLeast(), term.Bytes(p.DiskFree))
	l.addNotes(page, p.Notes, p.Warnings())
	page.Fields(l...)
}
