package backupcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

func showCommand() *command.Spec {
	return &command.Spec{
		Name:    "show",
		Summary: "show the details of one backup",
		Args:    "ID|newest",
		Help:    `Reads the backup's manifest and the result of its last verification, not its data.`,
		Examples: []string{
			"steward backup show newest",
			"steward backup show 01K3ABCDEFGHJKMNPQRSTVWXYZ -o json",
		},
		Uses: command.Store,
		Run:  backupShow,
	}
}

// describeNamed reads the backup that the command's argument names.
func describeNamed(ctx context.Context, s *command.Call) (*repo.Repo, *backup.Description, error) {
	q := source.Request{Use: source.Examining, Point: point.Point{ID: source.BackupID(s.Arg(0))}}
	src, err := source.Choose(ctx, s.Session, q)
	if err != nil {
		return nil, nil, err
	}
	d, err := backup.Show(ctx, src.Repo, src.Point.ID)
	return src.Repo, d, err
}

func backupShow(ctx context.Context, s *command.Call) error {
	r, d, err := describeNamed(ctx, s)
	if err != nil {
		return err
	}
	fields := describe(d, time.Now())
	kept, err := retention.KeepsInForce(ctx, r.Documents(), time.Now())
	if err != nil {
		s.Note("not checked whether it is kept: %v", err)
	}
	for _, k := range kept {
		if k.ID == d.Manifest.ID {
			fields = append(fields, "Kept until", term.Time(k.Until), "Kept because", term.Clean(k.Note))
		}
	}
	return s.Answer(d, func(p *term.Page) { p.Fields(fields...) })
}

func describe(d *backup.Description, now time.Time) []string {
	m := d.Manifest
	db, src := m.Database, m.Source
	when, at := "Moment", fmt.Sprintf("%s (%s ago)", term.Time(m.ID.Time()), term.Age(now.Sub(m.ID.Time())))
	if d.Imported != "" {
		when, at = "Stored", at+": "+d.Imported
	} else if m.MadeFrom == nil {
		when, at = "Taken", at+", in "+term.Seconds(src.Seconds)
	}
	if m.ID.IsExtra() {
		at += "; extra, since the change log had outgrown the database"
	}
	auth := "off"
	if db.AuthEnabled {
		auth = fmt.Sprintf("on (auth revision %d)", db.AuthRevision)
	}
	cluster := m.Cluster
	if !object.IsArchive(m.Timeline) {
		cluster += " (" + m.Timeline.Cluster.String() + ")"
	}
	fields := []string{
		"ID", string(m.ID),
		"Cluster", cluster,
		"Timeline", m.Timeline.String(),
		when, at,
		"Revision", fmt.Sprint(db.Revision),
		"Compacted at", fmt.Sprint(db.CompactRevision),
		"Keys", term.Count(db.Keys),
		"Leases", fmt.Sprint(db.Leases),
		"HashKV", fmt.Sprintf("%08x", db.HashKV),
		"Database", fmt.Sprintf("%s (%d bytes)", term.Bytes(db.Size), db.Size),
		"SHA-256", db.SHA256.String() + " (etcd's trailer)",
		"Storage", db.StorageVersion,
		"Authentication", auth,
		"Alarms", strings.Join(db.Alarms, ", "),
		"Member", sourceMember(src),
		"etcd", src.EtcdVersion,
		"Taken by", fmt.Sprintf("steward %s on %s", src.Steward, src.Host),
		"Signed by", signer(d.Signed),
	}
	if f := m.MadeFrom; f != nil {
		fields = append(fields, "Made from", fmt.Sprintf(
			"%s (revision %d) and %d segments, at %s by steward %s on %s, in %s; "+
				"with the users, roles, alarms and members of that backup", f.Snapshot, f.Revision,
			f.Segments, term.Time(f.Made), f.Steward, f.Host, term.Seconds(f.Seconds)),
			"Proof", provenBy(f.Proof, db.Revision))
	}
	fields = append(fields, storedObject(d)...)
	fields = append(fields, "Unreadable", d.Unreadable)
	fields = append(fields, verification(d.Verified, m.Confirmation, now)...)
	if f := d.Log; f != nil {
		verified := "not verified yet"
		if reach := command.LogVerifyReach(f.Reach, f.To); reach != "" {
			verified = "verified: " + reach
		}
		fields = append(fields, "Change log", fmt.Sprintf(
			"continues to revision %d in %s (%s), %s", f.To, term.Counted(f.Segments, "segment", "segments"),
			term.Bytes(f.Bytes), verified))
	}
	return fields
}

// storedObject describes the object that holds the snapshot.
func storedObject(d *backup.Description) []string {
	o, readers := d.Manifest.Object, d.Manifest.Object.Recipients
	if len(readers) == 0 {
		readers = []string{"nobody; anyone with access to the store can read it"}
	}
	fields := append([]string{
		"Stored", fmt.Sprintf("%s (%d bytes) in %d blocks", term.Bytes(o.Size), o.Size, len(o.Blocks)),
		"Object", d.Data.Store + "/" + o.Key,
		"Object SHA-256", o.SHA256.String(),
	}, term.RepeatedFields("Encrypted to", readers)...)
	locked := d.Manifest.RetainUntil
	if locked.IsZero() {
		locked = d.Data.LockedUntil
	}
	if !locked.IsZero() {
		fields = append(fields, "Locked until", term.Time(locked))
	}
	return fields
}

// signer returns who signed an object, with the key.
func signer(v trust.Verdict) string {
	if v.State == "" || v.State == trust.Unsigned {
		return "nobody"
	}
	return v.String() + " " + v.Key.String()
}

func sourceMember(s object.Source) string {
	if timeline.IsVariant(&object.Manifest{Source: s}) {
		return s.MemberName + ", whose data differed from the cluster's"
	}
	if timeline.IsImport(&object.Manifest{Source: s}) {
		return "" // a file does not say who wrote it, or whether that member had a quorum
	}
	role := "follower"
	if s.Leader {
		role = "leader"
	}
	text := fmt.Sprintf("%s (%s), %s at raft term %d, index %d", s.MemberName, s.MemberID, role, s.RaftTerm,
		s.RaftIndex)
	if !s.Quorum {
		text += "; the cluster had NO QUORUM: the last writes may be missing"
	}
	return text
}

func verification(v *coord.Verification, c object.Confirmation, now time.Time) []string {
	if v == nil {
		return []string{"Verified", c.String() + ", when it was taken"}
	}
	fields := []string{
		"Verified", fmt.Sprintf("%s, at %s by %s", command.LastVerified(v, c, now), term.Time(v.At), v.Host),
		"Problem", v.Problem,
	}
	if v.RestoreSeconds > 0 {
		fields = append(fields, "Restore took", term.Seconds(v.RestoreSeconds))
	}
	return fields
}
