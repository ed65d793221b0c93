package kubecmd

import (
	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/restore/kube/api"
)

// APIFlags choose the API server and the credentials for it.
func APIFlags() []cli.Flag {
	return []cli.Flag{
		command.TextFlag("kubeconfig", "kubeconfig `FILE` (default: as kubectl, then this master's admin.conf)"),
		command.TextFlag("context", "`NAME` of the context in the kubeconfig"),
	}
}

// connectAPI returns the client that apiFlags choose. It does not contact the server.
func connectAPI(c *command.Call) (*api.Client, error) {
	return api.Connect(api.Options{Kubeconfig: c.String("kubeconfig"), Context: c.String("context")})
}
