package kubecmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/backup/rebuild"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/diff"
)

// listEdits prints the edits of all selected objects, the oldest first.
func (o *historyOptions) listEdits(ctx context.Context, s *command.Session, q kube.Query, types string,
) error {
	r, w, err := o.openWindow(ctx, s, "edits")
	if err != nil {
		return err
	}
	w.Gaps = true
	period, err := r.LocatePeriod(ctx, w)
	if err != nil {
		return err
	}
	notePeriod(s.Call, period)
	source := o.objects.sourceFlags(s.Call, &o.span.Last)
	out := command.NewStream(s.Call, period.Newest(), "edits", editText(period, s.Page().Wide),
		func(v versionRow) any { return v })
	var unknownType error
	err = r.EachHistory(ctx, period, w.Until.Without, func(h *keys.History) error {
		q.Types, unknownType = resolveTypes(ctx, h.Reader, h.Discover, types)
		if errors.Is(unknownType, kube.ErrUnknownType) { // a later span may have it
			return nil
		} else if unknownType != nil {
			return unknownType
		}
		return h.EachEdit(ctx, q, o.fields, func(v *diff.Version) error {
			return out.Add(versionRow{v, s.Complete(hint.F("{%s %s}", editUndo(v), source)).String()})
		})
	})
	if err != nil || unknownType != nil && out.N == 0 {
		return errors.Join(err, unknownType)
	}
	err = out.End(command.Counted{Count: out.N})
	o.selection.noteDefaultNamespace(s.Call, api.Options{}, q)
	noteGaps(s.Call, period, "edits in a gap are not listed")
	if err == nil && out.N == 0 {
		err = command.Wanting("--since DURATION reads further back, and --deleted lists deletions", "no edits found")
	}
	return o.conclude(ctx, s.Call, r, w, period, err)
}

func editText(p *keys.Period, wide bool) func(versionRow) string {
	const row = "%-*v  %-24s  %s\n"
	width := max(len("revision"), len(fmt.Sprint(p.Newest().Last)))
	title := fmt.Sprintf(row, width, "REVISION", "SEEN", "OBJECT")
	return func(v versionRow) string {
		subject := shortRef(v.Ref).String()
		if len(v.Managers) > 0 {
			subject += "  (by " + strings.Join(v.Managers, ", ") + ")"
		}
		seen := command.ChangeTime(rebuild.Time{After: v.SeenAfter, By: v.SeenBy})
		text := title + fmt.Sprintf(row, width, v.Revision, seen, subject) + v.details(wide)
		title = ""
		return text
	}
}
