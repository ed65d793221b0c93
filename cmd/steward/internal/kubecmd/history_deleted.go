package kubecmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/history"
)

// deletedWithin is how far back deletions are listed by default.
const deletedWithin = 24 * time.Hour

type deletionsAnswer struct {
	Spans     []*point.Span  `json:"spans"`
	Deletions []deletionRow  `json:"deletions"`
	Routine   map[string]int `json:"routine"`
	Dropped   int            `json:"dropped,omitempty"`
	Bursts    []burstRow     `json:"bursts,omitempty"`
}

// A burstRow stands for the listed deletions of a burst.
type burstRow struct {
	Objects []kube.Ref `json:"objects"`
	Undo    string     `json:"undo"`

	newest *history.Deletion
}

type deletionRow struct {
	*history.Deletion
	// Undo is empty if no restore point precedes the deletion.
	Undo string `json:"undo,omitempty"`

	steps []string // the commands of Undo
}

func (o *historyOptions) listDeletions(ctx context.Context, s *command.Call, of history.Selection) error {
	platform.SetHeapLimit(2 * session.StreamMemory)
	if s.Given(&o.fields.Status, &o.fields.Metadata, &o.fields.Secrets) {
		return s.Usage("--deleted shows no fields: leave out --status, --metadata and --show-secrets")
	}
	r, w, err := o.openWindow(ctx, s, "deletions")
	if err != nil {
		return err
	}
	w.Compare = true
	found, err := r.FindDeletions(ctx, w, of)
	if err != nil {
		return err
	}
	if of.Types != "" {
		if of.Query.Types, err = found.Types.ResolveList(of.Types); err != nil {
			return fail.New(fail.Usage, err, suggestType(found.Types, of.Types))
		}
	}
	o.selection.noteDefaultNamespace(s, api.Options{}, of.Query)
	notePeriod(s, found.Period)
	answer := deletionsAnswer{found.Spans, []deletionRow{}, found.Routine, found.Dropped, nil}
	source := sourceFlags(s, &o.objects, &o.span.Last)
	for _, d := range found.Deletions {
		row := deletionRow{Deletion: d}
		if d.Before > 0 {
			for _, step := range undoSteps(d, source, nil) {
				row.steps = append(row.steps, s.Complete(step).String())
			}
			row.Undo = strings.Join(row.steps, " && ")
		}
		answer.Deletions = append(answer.Deletions, row)
	}
	for _, run := range splitBursts(found.Deletions) {
		if run = undoneTogether(run); len(run) < 2 {
			continue
		}
		undo := burstCommand(run[len(run)-1], o.selection.words(s))
		row := burstRow{Undo: s.Complete(hint.F("{%s %s}", undo, source)).String(), newest: run[0]}
		for _, d := range run {
			row.Objects = append(row.Objects, d.Object)
		}
		answer.Bursts = append(answer.Bursts, row)
	}
	if err := s.Answer(answer, answer.printRows); err != nil {
		return err
	}
	noteUnlisted(ctx, s, found)
	// A warning about a volume cannot wait, so a long list must not push it off the screen.
	for _, w := range found.Warnings {
		s.Warn("%s", w)
	}
	return o.conclude(ctx, s, r, w, found.Period, o.deletionsVerdict(found, of.Query))
}

func (o *historyOptions) deletionsVerdict(found *keys.Deletions, q kube.Query) error {
	advice := "--since DURATION reads further back"
	if o.objects.File.Name != "" {
		advice = "a file has only the changes since etcd's last compaction"
	} else if !found.Newest().Until.IsZero() {
		advice = "if you have just deleted something, repeat this in 10 seconds; " + advice
	}
	switch {
	case len(found.Deletions) > 0:
		return nil
	case !inNamespace(q):
		return session.Wanting(advice, "no deletions found")
	case !found.Exists(kube.Builtin("namespaces").Ref("", q.Namespace)):
		return session.Wanting("check its name; "+advice, "namespace %q not found", q.Namespace)
	}
	return session.Wanting("-A searches all namespaces; "+advice, "no deletions found in namespace %q", q.Namespace)
}

// shortRef abbreviates the longest common names of types, so that a row fits the screen.
func shortRef(r kube.Ref) kube.Ref {
	switch r.Group {
	case "apiextensions.k8s.io":
		r.Group, r.Resource = "", "crd"
	case "rbac.authorization.k8s.io", "admissionregistration.k8s.io":
		r.Group = "" // built-in types take precedence
	}
	return r
}

// subjectOf names what a person has deleted.
func subjectOf(d *history.Deletion) string {
	if d.Release != (kube.Release{}) {
		return "Helm release " + d.Release.String()
	}
	if d.Upgrade != nil {
		return "Helm upgrade of " + d.Upgrade.Release.String()
	}
	return shortRef(d.Object).String()
}

func deletionTime(d *history.Deletion) string {
	return command.ChangeTime(rebuild.Time{After: d.SeenAfter, By: d.SeenBy})
}

func (a deletionsAnswer) printRows(p *term.Page) {
	if len(a.Deletions) == 0 {
		return
	}
	table, aligned := term.NewTable("deleted", "object", ">with", "now", "+uid"), term.Page{Wide: p.Wide}
	for _, d := range a.Deletions {
		table.Row(deletionTime(d.Deletion), subjectOf(d.Deletion), d.With, d.State, fmt.Sprintf("%.40s", d.UID))
	}
	aligned.Table(table)
	lines := strings.Split(aligned.String(), "\n")
	p.Line("%s", lines[0])
	bursts, open := a.Bursts, (*history.Burst)(nil)
	for i, d := range a.Deletions {
		begins := len(bursts) > 0 && bursts[0].newest == d.Deletion
		if begins || open != nil && d.Burst != open && !d.Routine {
			open = nil
			p.Line("")
		}
		if begins {
			p.Line("The next %d deletions came in one burst, and may be one mistake.", len(bursts[0].Objects))
			p.Line("  undo all: %s", bursts[0].Undo)
			bursts, open = bursts[1:], d.Burst
		}
		p.Line("%s", lines[i+1])
		d.printDetails(p)
	}
}

func (d deletionRow) printDetails(p *term.Page) {
	if u := d.Upgrade; u != nil {
		p.Line("  dropped %s, such as %s", term.Counted(len(u.Dropped), "object", "objects"), shortRef(u.Dropped[0]))
	}
	if n := len(d.Replaced); n > 0 && d.Replaced[0] != d.Object {
		p.Line("  %s other content now, such as %s", term.Counted(n, "object has", "objects have"),
			shortRef(d.Replaced[0]))
	}
	if len(d.steps) == 0 {
		p.Line("  undo: needs a backup from before this history")
	}
	label := "undo"
	for _, step := range d.steps {
		p.Line("  %s: %s", label, step)
		label = "then"
	}
}

// noteUnlisted names what a list cannot have, and what it leaves out.
func noteUnlisted(ctx context.Context, c *command.Call, found *keys.Deletions) {
	if found.Unread != "" {
		c.Warn("%s", found.Unread)
	}
	noteGaps(c, found.Period, "objects that were both created and deleted in a gap are not listed")
	if found.Dropped > 0 {
		c.Warn("only the last %d of %d deletions are listed; narrow the list with -n or --to-time",
			history.MaxListed, history.MaxListed+found.Dropped)
	}
	var counts []string
	for _, name := range slices.Sorted(maps.Keys(found.Routine)) {
		counts = append(counts, fmt.Sprintf("%s (%d)", name, found.Routine[name]))
	}
	if len(counts) > 0 {
		c.Note("routine deletions, listed if you pass their TYPE: %.1000s", strings.Join(counts, ", "))
	}
	span, end := found.Newest(), ""
	if by := span.Seen()(ctx, span.Last).By; !by.IsZero() {
		end = "; the last is of " + term.Time(by)
	}
	c.Note("searched revisions %d to %d%s", min(max(1, found.Spans[0].Complete), found.Spans[0].Last), span.Last, end)
}

func noteGaps(c *command.Call, p *keys.Period, consequence string) {
	gaps := 0
	for i, span := range p.Spans[1:] {
		if span.Timeline == p.Spans[i].Timeline {
			gaps++
		}
	}
	if gaps > 0 {
		c.Warn("the change log has %s; %s", term.Counted(gaps, "gap", "gaps"), consequence)
	}
}
