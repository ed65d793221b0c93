package keys

import (
	"context"

	"etcd-steward/backup/query"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/prepare"
)

// EachEdit visits the edits of the selected objects, the oldest first. Without types
// in the query, it leaves out what Kubernetes and operators write in normal operation.
func (h *History) EachEdit(ctx context.Context, q kube.Query, o diff.Options, visit func(*diff.Version) error,
) error {
	e := editSearch{History: h, query: q, fields: o, last: newLastVersions(h.repo.View.Scratch, maxKept)}
	defer e.last.close()
	if h.start != nil {
		for kv, err := range h.view.Get(ctx, h.start, h.Range(q)) {
			if err == nil {
				_, err = e.add(query.Change{KeyValue: kv})
			}
			if err != nil {
				return err
			}
		}
	}
	for c, err := range h.view.History(ctx, h.Span, h.Range(q)) {
		var edit *diff.Version
		if err == nil {
			edit, err = e.add(c)
		}
		if err == nil && edit != nil {
			err = visit(edit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// An editSearch compares each version of the selected objects with the one before.
type editSearch struct {
	*History
	query  kube.Query
	fields diff.Options
	last   *lastVersions
}

// add returns nil unless the change is an edit.
func (e editSearch) add(c query.Change) (*diff.Version, error) {
	object, isObject := e.Object(c.KeyValue)
	if !isObject {
		return nil, nil
	}
	earlier, found, err := e.last.take(c.KeyValue.Key)
	if err != nil || c.Deleted {
		return nil, err
	}
	isSelected := (&diff.Comparison{Query: e.query}).Selects(object)
	if isSelected && (len(e.query.Types) > 0 || !isBookkeeping(object)) {
		err = e.last.put(c.KeyValue)
	}
	if err != nil || !found {
		return nil, err
	}
	before, _ := e.Object(earlier)
	v := diff.NewHistory(e.Reader, before, e.fields).Add(c)
	if v == nil || !v.Edit {
		return nil, nil
	}
	v.Timeline = e.Span.Timeline
	return v, nil
}

func isBookkeeping(o *kube.Object) bool {
	if prepare.OmitRef(o.Ref) != "" {
		return true
	}
	u, err := o.Decode()
	if err != nil {
		return false
	}
	reason, _ := prepare.Omit(u)
	return reason != "" || u.GetLabels()["owner"] == "helm"
}
