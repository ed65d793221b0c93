package kubecmd

import (
	"context"

	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
)

// Command returns `steward kube`.
func Command() *command.Spec {
	return &command.Spec{
		Name: "kube", Summary: "read, compare and bring back Kubernetes objects; verify a restore",
		Commands: []*command.Spec{
			getCommand(), censusCommand(), historyCommand(), diffCommand(), applyCommand(), verifyCommand(),
		},
	}
}

// Paragraphs for the Details of the commands with source.Objects, and with apiFlags.
const (
	objectDetails = "\n\nKeys for encryption at rest come from --encryption-config, then from this machine and the node kits."
	apiDetails    = "\n\nWithout --kubeconfig, the one that kubectl would use applies, or else this master's admin.conf."
)

// apiFlags choose the API server and the credentials for it.
func apiFlags(o *api.Options) []*command.Flag {
	return []*command.Flag{
		command.String(&o.Kubeconfig, "kubeconfig", "kubeconfig `FILE`").DefaultText("detected"),
		command.String(&o.Context, "context", "`NAME` of the context in the kubeconfig"),
	}
}

// sourceFlags repeats those flags that lead to the backup which Call.Complete does not add.
func sourceFlags(c *command.Call, o *source.Objects, at *command.PointOptions) []string {
	return c.RepeatEach(&c.Flags.AllowUnsigned, &at.Without, &o.Prefix, &o.EncryptionConfig,
		&c.Flags.SpoolDir, &o.Standby.Use, &o.Standby.Skip, &o.File.Name, &o.File.SkipHashCheck)
}

// noteUnread warns of objects that another API server keeps beside those of Kubernetes.
func noteUnread(ctx context.Context, c *command.Call, r *kube.Reader, namespace string) {
	if warning, err := r.Unread(ctx, namespace); err == nil && warning != "" {
		c.Warn("%s", warning)
	}
}
