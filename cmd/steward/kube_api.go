package main

import (
	"github.com/urfave/cli/v2"

	"etcd-steward/restore/kube/api"
)

// apiFlags choose the API server and the credentials for it.
func apiFlags() []cli.Flag {
	return []cli.Flag{
		textFlag("kubeconfig", "kubeconfig `FILE` (default: as kubectl, then this master's admin.conf)"),
		textFlag("context", "`NAME` of the context in the kubeconfig"),
	}
}

// connectAPI returns the client that apiFlags choose. It does not contact the server.
func connectAPI(c *call) (*api.Client, error) {
	return api.Connect(api.Options{Kubeconfig: c.String("kubeconfig"), Context: c.String("context")})
}
