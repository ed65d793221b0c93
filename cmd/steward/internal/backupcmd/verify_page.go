package backupcmd

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

// verifyPage has one row for each backup, range of the change log and document that was verified.
func verifyPage(p *term.Page, rep *verify.Report, now time.Time) {
	t := term.NewTable("id", "+>age", ">revision", "checked", "result", "+>read", "+>took", "+>restore took",
		"+>hashes equal")
	for _, v := range rep.Backups {
		restore := ""
		if v.RestoreSeconds > 0 {
			restore = term.Seconds(v.RestoreSeconds)
		}
		if v.Refused() || v.Result == verify.ResultUnreadable {
			v.Level = "nothing"
		}
		t.Row(v.ID, term.Age(now.Sub(v.Time)), v.Revision, v.Level, resultWord(v.Result), term.Bytes(v.Bytes),
			term.Seconds(v.Seconds), restore)
		t.Note(string(v.ID), v.Problem)
	}
	for _, v := range rep.Changes {
		log, proofs := "changes "+v.Timeline.String(), ""
		if v.Proofs > 0 {
			proofs = fmt.Sprint(v.Proofs)
		}
		checked := cmp.Or(command.LogVerifyReach(v.Reach, v.Last), command.LogVerifyLevel(v.Level))
		t.Row(log, "", fmt.Sprintf("%d-%d", v.First, v.Last), checked, resultWord(v.Result),
			term.Bytes(v.Bytes), term.Seconds(v.Seconds), "", proofs)
		for _, f := range v.Findings {
			t.Note(cmp.Or(f.Key, log), f.Problem)
		}
	}
	for _, m := range rep.Missing {
		t.Row(m.ID, term.Age(now.Sub(m.Time)), m.Revision, coord.LevelBytes, "LOST")
		t.Note(string(m.ID), "its data object is missing")
	}
	for _, d := range rep.DamagedDocuments {
		t.Row(d.Key, "", "", coord.LevelBytes, "BAD")
		t.Note(d.Key, d.Problem)
	}
	for _, d := range rep.UnreadableDocuments {
		t.Row(d.Key, "", "", "nothing", verify.ResultUnreadable)
		t.Note(d.Key, d.Problem)
	}
	p.Table(t)
	signersLine(p, slices.Values(rep.Backups), func(v verify.Verdict) trust.Verdict { return v.Signed })
	for _, k := range rep.Kits {
		if k.Restores {
			p.Line("node kit of %s: restores an empty machine with %s", k.Host, k.Backup)
			for _, file := range k.NeededKeys {
				p.Line("  if you keep %s elsewhere, or set kit.ca_keys", file)
			}
			continue
		}
		p.Line("node kit of %s: NOT enough to restore an empty machine", k.Host)
		for _, x := range k.Problems {
			p.Line("  %s: %s", x.Path, x.Problem)
		}
		if len(k.Problems) == 0 {
			p.Line("  no good backup was verified with it")
		}
	}
}

// resultWord returns a result for the table, in which bad ones stand out.
func resultWord(result string) string {
	if result == verify.ResultBad {
		return "BAD"
	}
	return result
}

// signersLine counts who signed the backups. Without pinned keys there is no line.
func signersLine[T any](p *term.Page, backups iter.Seq[T], signed func(T) trust.Verdict) {
	n := map[string]int{}
	for b := range backups {
		if v := signed(b); v.State != "" {
			n[v.String()]++
		}
	}
	var all []string
	for _, name := range slices.Sorted(maps.Keys(n)) {
		all = append(all, fmt.Sprintf("%s (%d)", name, n[name]))
	}
	if len(all) > 0 {
		p.Line("signed by: %s", strings.Join(all, ", "))
	}
}

func noteVerified(c *command.Call, rep *verify.Report) {
	for _, v := range rep.Backups {
		if v.Note != "" {
			c.Note("%s: %s", v.ID, v.Note)
		}
	}
	for _, v := range rep.Changes {
		for _, n := range v.Notes[:min(len(v.Notes), notesMax)] {
			c.Note("changes %s: %s", v.Timeline, n)
		}
		if more := len(v.Notes) - notesMax; more > 0 {
			c.Note("changes %s: and %s", v.Timeline, term.Counted(more, "more note", "more notes"))
		}
	}
}
