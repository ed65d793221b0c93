package apply

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/prepare"
)

var dryRunAll = []string{metav1.DryRunAll}

// dryRun has the server validate every write that it can, with its defaults and admission webhooks.
func (p *Plan) dryRun(ctx context.Context) error {
	created := p.With(Created)
	return forEach(ctx, p.With(Created, Changed), func(ctx context.Context, it *Item) (err error) {
		if it.live != nil {
			err = p.tryChange(ctx, it)
		} else if !it.Unvalidated {
			_, err = p.sendItem(ctx, it, dryRunAll)
		}
		switch {
		case !isRejection(err):
			return err
		case it.live == nil && slices.ContainsFunc(created, func(other *Item) bool {
			return other != it && strings.Contains(err.Error(), strconv.Quote(other.Object.Name)+" not found")
		}):
			it.Unvalidated = true // such as a pod without its service account
		case it.live == nil && p.awaitsWebhook(err):
			it.Unvalidated = true
			it.addNotes("is written once its webhook answers")
		case it.live != nil && isImmutable(err) && prepare.IsReplaceable(it.Object):
			it.decide(Blocked, p.rejectionText(it, err), p.kubectl("delete", it.Object))
			it.addNotes("cannot be changed in place: delete it, then apply again")
		default:
			it.decide(Blocked, p.rejectionText(it, err), hint.Text{})
		}
		return nil
	})
}

// tryChange finds out what an update would change, and whether server-side apply has the same result. It has
// not if another manager has set or added a field.
func (p *Plan) tryChange(ctx context.Context, it *Item) error {
	it.classic = true
	exact, err := p.sendItem(ctx, it, dryRunAll)
	if err != nil {
		it.Fields = p.differences(it.live, it.want)
		return err
	}
	it.Fields = p.differences(it.live, exact)
	switch {
	case len(it.Fields) == 0:
		it.Action = Unchanged
		p.noteOverridden(it, exact)
		return nil
	case it.stored == nil, p.ResumeCronJobs && it.Object.Is("batch", "cronjobs") && len(it.Fields) == 1 &&
		it.Fields[0].Path == "spec.suspend" && prepare.IsSuspended(it.live):
		return nil
	}
	it.classic = false
	applied, err := p.sendItem(ctx, it, dryRunAll)
	if err != nil && !isRejection(err) || err == nil && p.sameContent(applied, exact) {
		return err
	}
	it.classic = true
	changes := "changes made after the restore point"
	if managers := diff.Managers(it.live, it.Fields); len(managers) > 0 {
		changes = "changes by " + strings.Join(managers, ", ")
	}
	if p.Force || it.overwrites {
		it.addNotes("overwrites " + changes)
	} else {
		it.decide(Conflict, "would overwrite "+changes, hint.Text{})
	}
	return nil
}

// noteOverridden names the fields that the server does not store as sent, as after a mutating webhook.
func (p *Plan) noteOverridden(it *Item, result *object) {
	if paths := p.overriddenPaths(it.want, result); len(paths) > 0 {
		it.addNotes("the server overrides " + strings.Join(paths, ", "))
	}
}

// overriddenPaths returns the fields that were changed or removed. Added ones are mostly defaults.
func (p *Plan) overriddenPaths(before, after *object) (paths []string) {
	for _, f := range p.differences(before, after) {
		if f.Before != nil {
			paths = append(paths, f.Path)
		}
	}
	return paths
}

// isRejection reports whether an error concerns one object, and not the connection.
func isRejection(err error) bool {
	_, answered := errors.AsType[*apierrors.StatusError](err)
	return answered && !apierrors.IsUnauthorized(err) || errors.Is(err, errChanged)
}

// isImmutable reports whether the server rejects an update only for fields that cannot change. An object
// that is rejected for another reason could not be created again after its deletion.
func isImmutable(err error) bool {
	e, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok || !apierrors.IsInvalid(err) || e.ErrStatus.Details == nil {
		return false
	}
	causes := e.ErrStatus.Details.Causes
	return len(causes) > 0 && !slices.ContainsFunc(causes, func(c metav1.StatusCause) bool {
		return c.Field == "" || !strings.Contains(c.Message, "field is immutable") &&
			!strings.Contains(c.Message, "cannot change roleRef") &&
			!strings.Contains(c.Message, "not change once set")
	})
}

// rejectionText returns the text of an error without the values of a Secret. Webhooks and admission policies
// can quote those in any form, so their messages are withheld.
func (p *Plan) rejectionText(it *Item, err error) string {
	text := err.Error()
	if p.ShowSecrets || !it.Object.Is("", "secrets") {
		return text
	}
	for _, verdict := range []string{" denied the request: ", " denied request: "} {
		if author, _, found := strings.Cut(text, verdict); found {
			text = author + " denied the request; --show-secrets shows why"
		}
	}
	var values, pairs []string
	for _, u := range []*object{it.want, it.live} {
		values = append(values, prepare.SecretValues(u)...)
	}
	// One value can begin with another.
	slices.SortFunc(values, func(a, b string) int { return len(b) - len(a) })
	for _, v := range values {
		if len(v) > 3 { // shorter ones are parts of ordinary words
			pairs = append(pairs, v, diff.Hidden)
		}
	}
	return strings.NewReplacer(pairs...).Replace(text)
}
