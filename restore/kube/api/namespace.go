package api

import (
	"cmp"
	"os"

	"etcd-steward/internal/input"
)

// ContextNamespace returns the namespace that kubectl would use without -n; "" if the context has none, or
// cannot be read. It runs no plugin, and leaves a kubeconfig in a pipe to Connect.
func ContextNamespace(o Options) string {
	silenceKlog()
	from := o.candidates()[0]
	if named := cmp.Or(o.Kubeconfig, os.Getenv("KUBECONFIG")); named != "" {
		from = origin{path: named, usual: o.Kubeconfig == ""}
	}
	if input.IsPipe(from.path) {
		return ""
	}
	if file, err := from.loadFiles(); err == nil {
		if chosen := file.Contexts[cmp.Or(o.Context, file.CurrentContext)]; chosen != nil {
			return chosen.Namespace
		}
	}
	return ""
}
