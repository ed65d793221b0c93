package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/prepare"
)

// How long API servers may take to serve a new CRD, and their admission to see another new object.
const establishTime, admissionTime = 2 * time.Minute, 10 * time.Second

// Execute writes the objects that are to be created or changed, and records the outcome in their items. A
// rejected object holds back only those that need it. Unless the plan is partial, it is also an error.
func (p *Plan) Execute(ctx context.Context) (err error) {
	err = p.writeAroundQuotas(ctx)
	for _, it := range p.With(Created, Changed) {
		if it.written == nil {
			it.decide(Pending, it.postponed, hint.Text{})
		}
	}
	done := append(p.With(Created, Changed, Unchanged), p.WithOutcome(Exists, Differs)...)
	if err != nil {
		// The next plan lacks the namespaces, CRDs and volumes that exist. Owners may still be missing.
		done = slices.DeleteFunc(done, func(it *Item) bool {
			return it.stored != nil && len(it.stored.GetOwnerReferences()) > 0
		})
	}
	err = cmp.Or(err, p.retryPostponed(ctx, done, func(items []*Item) error {
		return forEach(ctx, items, p.handBack)
	}))
	for _, it := range done {
		if it.postponed != "" {
			it.addNotes(notHandedBack + it.postponed)
		}
	}
	if failed := p.With(Failed); err == nil && len(failed) > 0 && !p.Partial {
		return fmt.Errorf("apply %s: %s", failed[0].Object, failed[0].Reason)
	}
	return err
}

// stage returns an item's place in the order of writes.
func (it *Item) stage() int {
	switch {
	case it.hasType(services) && it.want != nil &&
		len(prepare.Addresses(it.want)) < len(prepare.Addresses(it.stored)):
		return 2*prepare.Stage(it.Object) + 1 // its new address could be one that another Service wants back
	case it.of.Custom && !it.of.Namespaced &&
		slices.ContainsFunc(it.needs, func(o *Item) bool { return converge.HoldsData(o.Object) }):
		return 2*prepare.Stage(kube.Ref{Resource: claims.Resource}) + 1
	}
	return 2 * prepare.Stage(it.Object)
}

func (p *Plan) writePatiently(ctx context.Context, items []*Item) error {
	err := p.retryPostponed(ctx, items, func(items []*Item) error { return p.writeStages(ctx, items) })
	for _, it := range items {
		if it.postponed != "" && err == nil {
			it.decide(Failed, it.postponed, converge.Env{Kubectl: p.Client.Kubectl}.ListWebhooks())
		}
	}
	return err
}

// retryPostponed calls try again with the items that it has postponed: at least once, and until the plan's
// patience has run out.
func (p *Plan) retryPostponed(ctx context.Context, items []*Item, try func([]*Item) error) error {
	err := try(items)
	began, before := time.Now(), p.waited
	for pause := pollInterval; err == nil; pause = min(2*pause, maxPollInterval) {
		items = slices.DeleteFunc(slices.Clone(items), func(it *Item) bool { return it.postponed == "" })
		p.waited = before + time.Since(began)
		if len(items) == 0 || pause > pollInterval && p.waited >= p.Patience {
			break
		}
		if pause == pollInterval && p.Progress != nil {
			p.Progress(fmt.Sprintf("waiting to write %s: %s: %s", term.Counted(len(items), "object", "objects"),
				items[0].Object, printable(items[0].postponed)))
		}
		if err = wait.Sleep(ctx, min(pause, p.Patience-p.waited)); err == nil {
			err = try(items)
		}
	}
	return err
}

func (p *Plan) writeStages(ctx context.Context, items []*Item) error {
	stages := map[int][]*Item{}
	for _, it := range items {
		stages[it.stage()] = append(stages[it.stage()], it)
	}
	for _, stage := range slices.Sorted(maps.Keys(stages)) {
		began := time.Now()
		if err := forEach(ctx, stages[stage], func(ctx context.Context, it *Item) error {
			return p.executeItem(ctx, it, began)
		}); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plan) executeItem(ctx context.Context, it *Item, began time.Time) (err error) {
	it.postponed = ""
	if reason := it.unmetNeed(); reason != "" {
		it.decide(Failed, reason, hint.Text{})
		return nil
	}
	if i := slices.IndexFunc(it.needs, func(o *Item) bool { return o.postponed != "" }); i >= 0 {
		it.postponed = "needs " + it.needs[i].Object.String()
		return nil
	}
	for err = p.writeItem(ctx, it); it.isTooEarly(err, time.Since(began)); {
		if err = wait.Sleep(ctx, pollInterval); err == nil {
			err = p.writeItem(ctx, it)
		}
	}
	switch {
	case err == nil:
		return nil
	case p.awaitsWebhook(err):
		it.postponed = p.rejectionText(it, err)
		return nil
	case isRejection(err):
		it.decide(Failed, p.rejectionText(it, err), hint.Text{})
		// Workloads would start unprotected.
		if p.Partial || !it.Object.Is("networking.k8s.io", "networkpolicies") {
			return nil
		}
		err = errors.New(it.Reason)
	}
	return fmt.Errorf("apply %s: %w", it.Object, err)
}

// writeItem sends what remains to be sent of an object and its status.
func (p *Plan) writeItem(ctx context.Context, it *Item) error {
	if it.written == nil {
		written, err := p.sendItem(ctx, it, nil)
		if err != nil {
			return err
		}
		it.written, it.Unvalidated = written, false
		p.noteOverridden(it, written)
	}
	if it.withStatus {
		written, err := p.writeStatus(ctx, it, it.written)
		if err != nil {
			return fmt.Errorf("created without its status: %w", err)
		}
		it.written, it.withStatus = written, false
	}
	return nil
}

// isTooEarly reports whether the server may not have noticed an item's CRD or class yet.
func (it *Item) isTooEarly(err error, elapsed time.Duration) bool {
	if apierrors.IsNotFound(err) {
		return it.of.Custom && it.written == nil && elapsed < establishTime
	}
	return apierrors.IsForbidden(err) && elapsed < admissionTime &&
		slices.ContainsFunc(it.needs, func(o *Item) bool {
			return o.of.Group != "" && strings.Contains(err.Error(), o.of.Kind)
		})
}

var webhookService = regexp.MustCompile(`"https://([^./"]+)\.([^./"]+)\.svc[:/?"]`)

// awaitsWebhook reports whether an error is from an unreachable webhook that the plan may bring back. One
// that is called by a URL could be served by any workload.
func (p *Plan) awaitsWebhook(err error) bool {
	if !isRejection(err) ||
		converge.FailedWebhook(err.Error()) == "" && !strings.Contains(err.Error(), "conversion webhook for ") {
		return false
	}
	service := webhookService.FindStringSubmatch(err.Error())
	return slices.ContainsFunc(p.Items, func(it *Item) bool {
		serves := it.hasType(services) || it.Object.Group == "apps" || it.Object.Is("", "pods")
		if service == nil {
			return serves && it.replaced
		}
		return serves && it.Object.Namespace == service[2]
	})
}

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

// writeAroundQuotas writes quotas after the objects that they could reject, since a namespace may have been
// above its quota. Only the workloads that lacked pods follow them: a quota may be what held those back.
func (p *Plan) writeAroundQuotas(ctx context.Context) error {
	var first, quotas, last []*Item
	limited := map[string]bool{}
	for _, it := range p.With(Created, Changed) {
		if isQuota(it) {
			quotas, limited[it.Object.Namespace] = append(quotas, it), true
		}
	}
	for _, it := range slices.DeleteFunc(p.With(Created, Changed), isQuota) {
		if limited[it.Object.Namespace] && it.stored != nil && lacksPods(it, it.stored) {
			last = append(last, it)
		} else {
			first = append(first, it)
		}
	}
	err := p.writePatiently(ctx, first)
	if err == nil && len(last) > 0 { // a quota overlooks the pods that appear during its first count
		err = p.awaitBriefly(ctx, first, lacksPods)
	}
	if err == nil {
		err = p.writePatiently(ctx, quotas)
	}
	if err != nil || len(last) == 0 {
		return err
	}
	uncounted := func(_ *Item, quota *object) bool { return fieldsOf(quota).Get("status.used") == nil }
	err = p.awaitBriefly(ctx, quotas, uncounted) // until then, the server does not enforce it
	if err != nil {
		return err
	}
	return p.writePatiently(ctx, last)
}

func isQuota(it *Item) bool { return it.Object.Is("", "resourcequotas") }

// lacksPods reports whether a version of an item is a workload with fewer pods than it wants.
func lacksPods(it *Item, u *object) bool {
	m := fieldsOf(u)
	switch it.Object.Type() {
	case "deployments.apps", "statefulsets.apps", "replicasets.apps", "replicationcontrollers":
		return m.Int("status.replicas") < m.Int("spec.replicas")
	case "daemonsets.apps":
		return m.Int("status.currentNumberScheduled") < m.Int("status.desiredNumberScheduled")
	case "jobs.batch":
		return !converge.Finished(u) && m.Int("status.active") < m.Int("spec.parallelism")
	}
	return false
}

// awaitBriefly gives controllers a moment for the written items that are pending.
func (p *Plan) awaitBriefly(ctx context.Context, items []*Item, pending func(*Item, *object) bool) error {
	deadline := time.Now().Add(admissionTime)
	for _, it := range items {
		for now := it.written; now != nil && pending(it, now) && time.Now().Before(deadline); {
			err := wait.Sleep(ctx, pollInterval)
			if err == nil {
				now, err = p.getLive(ctx, it.of, it.Object)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
