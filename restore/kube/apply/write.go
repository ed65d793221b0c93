package apply

import (
	"context"
	"errors"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/restore/kube/prepare"
)

const (
	// manager owns the fields of an object from its write to the end of the execution.
	manager = "steward"
	// noVersion is a resourceVersion that no object has. With it, server-side apply can only create.
	noVersion = "1"
	// maxAttempts bounds the retries of a write that races with updates of the status.
	maxAttempts = 20
)

var errChanged = errors.New("was created, changed or deleted after the plan was made")

// sendItem writes an item, provided that the live object still has the content that was planned for.
func (p *Plan) sendItem(ctx context.Context, it *Item, dryRun []string) (result *object, err error) {
	for range maxAttempts {
		result, err = p.requestWrite(ctx, it, dryRun)
		switch {
		case err == nil, apierrors.HasStatusCause(err, metav1.CauseTypeFieldManagerConflict):
			return result, err
		case it.hasType(services) && dropRejectedAddress(it, err):
		case it.live == nil && !it.classic && strings.Contains(err.Error(), "failed to create typed patch"):
			it.classic = true // server-side apply rejects valid objects, as with a variable that is set twice
		case apierrors.IsConflict(err), apierrors.IsAlreadyExists(err),
			apierrors.IsNotFound(err) && it.live != nil:
			if done, err := p.settleRace(ctx, it); done != nil || err != nil {
				return done, err
			}
		default:
			return nil, err
		}
	}
	return nil, err
}

func (p *Plan) requestWrite(ctx context.Context, it *Item, dryRun []string) (*object, error) {
	const strict = metav1.FieldValidationStrict
	resource, body := p.Client.Resource(it.of, it.Object.Namespace), it.want.DeepCopy()
	switch {
	case it.classic && it.live == nil:
		return resource.Create(ctx, body,
			metav1.CreateOptions{DryRun: dryRun, FieldManager: manager, FieldValidation: strict})
	case it.classic:
		return resource.Update(ctx, overLive(body, it.live),
			metav1.UpdateOptions{DryRun: dryRun, FieldManager: manager, FieldValidation: strict})
	case it.live != nil:
		body = overLive(body, it.live)
	case !it.hasType(accounts) || it.Object.Name != "default": // that one appears with its namespace
		body.SetResourceVersion(noVersion)
	}
	return resource.Apply(ctx, it.Object.Name, body,
		metav1.ApplyOptions{DryRun: dryRun, FieldManager: manager})
}

// settleRace inspects an object that was written by others meanwhile. It returns the object if that is as
// wanted, and nothing if the write can be retried.
func (p *Plan) settleRace(ctx context.Context, it *Item) (done *object, err error) {
	switch now, err := p.getLive(ctx, it.of, it.Object); {
	case err != nil, now == nil && it.live == nil: // the conflict was in a quota
		return nil, err
	case now == nil, now.GetDeletionTimestamp() != nil:
	case it.live != nil && now.GetUID() == it.live.GetUID() && p.sameContent(now, it.live):
		it.live = now
		return nil, nil
	case p.sameContent(now, it.want):
		return now, nil
	}
	return nil, errChanged
}

// dropRejectedAddress reports whether the server could not allocate an address of a Service, and removes it.
func dropRejectedAddress(it *Item, err error) bool {
	cause, _ := apierrors.StatusCause(err, metav1.CauseTypeFieldValueInvalid)
	if strings.Contains(err.Error(), "failed to allocate requested HealthCheck NodePort") {
		cause = metav1.StatusCause{Field: "spec.healthCheckNodePort", Message: err.Error()}
	}
	all := prepare.Addresses(it.want)
	i := slices.IndexFunc(all, func(a prepare.Address) bool { return a.Field == cause.Field })
	if i < 0 || !strings.Contains(cause.Message, "allocate") &&
		!strings.Contains(cause.Message, "valid range") {
		return false
	}
	all[i].Drop()
	it.addNotes(all[i].Name + " is taken or out of range; another is used")
	return true
}
