package past

import (
	"context"
	"fmt"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/apply/prepare"
	"etcd-steward/restore/kube/diff"
)

// maxKept bounds the stored size of the objects whose versions are compared.
const maxKept = 128 << 20

// EachEdit visits the edits of the selected objects, the oldest first. Without types
// in the query, it leaves out what Kubernetes and operators write in normal operation.
func (h *History) EachEdit(ctx context.Context, q kube.Query, o diff.Options, visit func(*diff.Version) error,
) error {
	kept := versionsKept{query: q, last: map[string]*kube.Object{}}
	if h.start != nil {
		for kv, err := range h.view.Get(ctx, h.start, h.Range(q)) {
			object, ok := h.Object(kv)
			if err == nil && ok {
				err = kept.put(object)
			}
			if err != nil {
				return err
			}
		}
	}
	for c, err := range h.view.History(ctx, h.Span, h.Range(q)) {
		if err != nil {
			return err
		}
		object, ok := h.Object(c.KeyValue)
		if !ok {
			continue
		}
		before := kept.take(object.Key)
		if c.Deleted {
			continue
		}
		err = kept.put(object)
		if err == nil && before != nil {
			v := diff.NewHistory(h.Reader, before, o).Add(c)
			if v != nil && v.Edit {
				v.Timeline = h.Span.Timeline
				err = visit(v)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// versionsKept has the last version of each selected object.
type versionsKept struct {
	query kube.Query
	last  map[string]*kube.Object
	bytes int
}

func (k *versionsKept) take(key string) *kube.Object {
	o := k.last[key]
	if o != nil {
		k.bytes -= o.Size
		delete(k.last, key)
	}
	return o
}

func (k *versionsKept) put(o *kube.Object) error {
	if !(&diff.Comparison{Query: k.query}).Selects(o) || len(k.query.Types) == 0 && isBookkeeping(o) {
		return nil
	}
	k.last[o.Key], k.bytes = o.Clone(), k.bytes+o.Size
	if k.bytes > maxKept {
		return fail.New(fail.Usage, fmt.Errorf("the selected objects have more than %s", term.Bytes(maxKept)),
			"select fewer, with -n, -l or a TYPE")
	}
	return nil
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
