package prepare

import (
	"encoding/base64"
	"maps"
	"slices"
	"strings"
)

const (
	accountUser  = "system:serviceaccount:"
	accountGroup = "system:serviceaccounts:"
	lastApplied  = "kubectl.kubernetes.io/last-applied-configuration"
)

// Rename moves a cleaned object from one namespace into another, with the service accounts that it grants
// permissions to. It returns notes on what still leads to the old namespace.
func Rename(u *apiObject, from, into string) (notes []string) {
	if kindOf(u) == "Namespace" {
		u.SetName(into)
		return nil
	}
	u.SetNamespace(into)
	switch kindOf(u) {
	case "RoleBinding.rbac.authorization.k8s.io":
		for _, subject := range itemsAt(u, "subjects") {
			renameSubject(subject, from, into)
		}
	case "Ingress.networking.k8s.io":
		notes = append(notes, "has the same hosts as the original, and may receive its traffic")
	case "Service":
		if valueAt(u, "spec", "externalIPs") != nil || Text(u, "spec.loadBalancerIP") != "" {
			notes = append(notes, "has the same external IP as the original, and may receive its traffic")
		}
	}
	for _, path := range mentions(u.Object, "", from, kindOf(u) == "Secret") {
		notes = append(notes, path[1:]+" still refers to namespace "+from)
	}
	return notes
}

// renameSubject reports whether the subject of a binding is in the namespace from, and if so moves it.
func renameSubject(subject *apiObject, from, into string) bool {
	kind, name := Text(subject, "kind"), Text(subject, "name")
	account, isAccount := strings.CutPrefix(name, accountUser+from+":")
	switch {
	case kind == "ServiceAccount" && Text(subject, "namespace") == from:
		setValue(subject, into, "namespace")
	case kind == "User" && isAccount:
		setValue(subject, accountUser+into+":"+account, "name")
	case kind == "Group" && name == accountGroup+from:
		setValue(subject, accountGroup+into, "name")
	default:
		return false
	}
	return true
}

const maxMentions, maxMentionPath = 3, 1000

// mentions returns the first paths below v whose values name a namespace, or one of its Services.
func mentions(v any, path, namespace string, secret bool) (paths []string) {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if name != lastApplied && len(path) < maxMentionPath {
				paths = append(paths, mentions(v[name], path+"."+name, namespace, secret)...)
			}
		}
	case []any:
		for _, item := range v {
			paths = append(paths, mentions(item, path, namespace, secret)...)
		}
	case string:
		if secret && strings.HasPrefix(path, ".data.") {
			plain, _ := base64.StdEncoding.DecodeString(v)
			v = string(plain)
		}
		if strings.Contains(v, "."+namespace+".svc") || strings.Contains(v, "."+namespace+":") ||
			v == namespace && strings.Contains(strings.ToLower(path), "namespace") {
			return []string{path}
		}
	}
	paths = slices.Compact(paths)
	return paths[:min(len(paths), maxMentions)]
}

// PointsInto reports whether a ClusterRoleBinding, webhook configuration, APIService or CRD refers to a
// service account or Service of a namespace.
func PointsInto(u *apiObject, namespace string) bool {
	const service = "clientConfig.service.namespace"
	return Text(u, "spec.service.namespace") == namespace ||
		Text(u, "spec.conversion.webhook."+service) == namespace ||
		slices.ContainsFunc(itemsAt(u, "webhooks"), func(w *apiObject) bool {
			return Text(w, service) == namespace
		}) ||
		slices.ContainsFunc(itemsAt(u, "subjects"), func(s *apiObject) bool {
			return renameSubject(s.DeepCopy(), namespace, namespace)
		})
}
