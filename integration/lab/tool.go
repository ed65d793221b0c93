package lab

import (
	"cmp"
	"os"
)

// Tool returns the path of a program in bin/tools: etcd-3.6, etcdctl, versitygw, age, ...
func Tool(t T, name string) string {
	t.Helper()
	SkipShort(t)
	path := Path("bin/tools/" + name)
	if _, err := os.Stat(path); err != nil {
		command := "make tools"
		if Thorough() {
			command = "make bin/tools/" + name
		}
		Unavailable(t, name+" is not built", command)
	}
	return path
}

// KubernetesVersion returns the version that the tests run: 1.34 or 1.36.
func KubernetesVersion() string { return cmp.Or(os.Getenv("STEWARD_KUBERNETES"), "1.34") }

// KubeTool returns the path of a program of Kubernetes.
func KubeTool(t T, name string) string {
	t.Helper()
	RequireSystem(t)
	return Tool(t, "kubernetes-"+KubernetesVersion()+"/"+name)
}
