package change

import (
	"strings"
	"testing"

	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/lab"
)

// machine makes the files of a machine with an etcd that was set up and never started.
func machine(t *testing.T, name string) (root, env string) {
	t.Helper()
	env = "ETCD_NAME=default\nETCD_DATA_DIR=/var/lib/etcd\nETCD_LISTEN_CLIENT_URLS=http://ADDRESS\n" +
		"ETCD_ADVERTISE_CLIENT_URLS=http://ADDRESS\n# kept\n"
	env = strings.ReplaceAll(env, "ADDRESS", lab.FreeAddr(t))
	program := ""
	if !testing.Short() {
		program = lab.Tool(t, "etcd-3.6")
	}
	return dirhost.New(t, name, program, env).Root, env
}
