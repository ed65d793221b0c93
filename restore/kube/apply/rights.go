package apply

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/prepare"
)

func accessTo(ref kube.Ref, verbs ...string) (all []api.Access) {
	if ref.Is("", "namespaces") {
		ref.Namespace = ref.Name // as the server authorizes such requests
	}
	for _, verb := range verbs {
		all = append(all, api.Access{
			Verb: verb, Group: ref.Group, Resource: ref.Resource, Namespace: ref.Namespace, Name: ref.Name,
		})
	}
	return all
}

// checkRights names every permission that the plan needs and the user lacks.
func (p *planner) checkRights(ctx context.Context) error {
	wanted := p.extra
	for _, it := range p.With(Created, Changed) {
		verbs := []string{"get", "create", "patch"}
		if it.stored == nil {
			verbs = []string{"update"}
		} else if it.live != nil {
			verbs = []string{"update", "patch"}
		}
		if it.withStatus {
			status := accessTo(it.Object, "patch")[0]
			status.Subresource = "status"
			wanted = append(wanted, status)
		}
		granted, err := p.grantedBy(ctx, it)
		if err != nil {
			return err
		}
		wanted = append(append(wanted, accessTo(it.Object, verbs...)...), granted...)
	}
	missing, err := p.findMissing(ctx, wanted)
	if err != nil || len(missing) == 0 {
		return err
	}
	return fail.Refused(fmt.Errorf("%s missing; nothing was changed:\n%s",
		term.Counted(len(missing), "permission is", "permissions are"), strings.Join(missing, "\n")),
		hint.F("grant them, or pass an administrator's --kubeconfig; to see who you are: %s",
			p.Client.Kubectl("auth", "whoami")))
}

// findMissing asks for whole types first, and for single objects only where that is denied.
func (p *Plan) findMissing(ctx context.Context, wanted []api.Access) (lines []string, err error) {
	byType := map[api.Access]map[api.Access]bool{}
	for _, one := range wanted {
		all := one
		if all.Name = ""; byType[all] == nil {
			byType[all] = map[api.Access]bool{}
		}
		byType[all][one] = true
	}
	denied, err := p.Client.Missing(ctx, slices.Collect(maps.Keys(byType)))
	for _, all := range denied {
		missing, err := p.Client.Missing(ctx, slices.Collect(maps.Keys(byType[all])))
		if err != nil {
			return nil, err
		}
		if all.Resource == namespaces.Resource {
			all.Name, all.Namespace = all.Namespace, ""
		}
		if len(missing) > 0 {
			lines = append(lines, printable(all.String()))
		}
	}
	slices.Sort(lines)
	return lines, err
}

// grantedBy returns the permissions that a role or binding grants, unless the user can escalate or bind the
// role. Kubernetes lets users grant only what they hold.
func (p *planner) grantedBy(ctx context.Context, it *Item) ([]api.Access, error) {
	if it.Object.Group != rbacGroup {
		return nil, nil
	}
	t, ref, verb := it.of, it.Object, "escalate"
	if kind := prepare.Text(it.want, "roleRef.kind"); kind != "" {
		t = builtIn(rbacGroup, kind, kind == "Role")
		ref, verb = t.Ref(ref.Namespace, prepare.Text(it.want, "roleRef.name")), "bind"
	}
	if missing, err := p.Client.Missing(ctx, accessTo(ref, verb)); len(missing) == 0 {
		return nil, err
	}
	if !t.Namespaced {
		ref.Namespace = ""
	}
	s, err := p.lookUp(ctx, t, ref)
	if role := p.index[ref]; role != nil && role.want != nil {
		s.live = role.want
	}
	if s.live == nil {
		return nil, err // the server decides
	}
	return expandRules(s.live, it.Object.Namespace), err
}

// maxGranted bounds the questions about one role. The server checks the rest.
const maxGranted = 1000

func expandRules(role *object, namespace string) (all []api.Access) {
	for _, rule := range kube.Map(role.Object).Items("rules") {
		names, verbs := rule.Texts("resourceNames"), rule.Texts("verbs")
		if len(names) == 0 {
			names = []string{""}
		}
		resources := rule.Texts("resources")
		for _, group := range rule.Texts("apiGroups") {
			for i := range min(len(resources)*len(verbs)*len(names), maxGranted-len(all)) {
				a := api.Access{
					Group: group, Namespace: namespace,
					Verb: verbs[i%len(verbs)], Name: names[i/len(verbs)%len(names)],
				}
				a.Resource, a.Subresource, _ = strings.Cut(resources[i/len(verbs)/len(names)], "/")
				all = append(all, a)
			}
		}
	}
	return all
}
