package kubecmd

import (
	"context"
	"fmt"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/fromfile"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/keys"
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

// Paragraphs for the Details of the commands with ObjectOptions, and with apiFlags.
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

// ObjectOptions say how the objects of a backup are read. A command with them also uses command.Spool.
type ObjectOptions struct {
	File    fromfile.Options
	Standby command.StandbyOptions

	Prefix, EncryptionConfig string
}

// Flags returns --etcd-prefix, --encryption-config and the flags of a file and of the standby.
func (o *ObjectOptions) Flags() []*command.Flag {
	own := []*command.Flag{
		command.String(&o.Prefix, "etcd-prefix", "the API server's --etcd-`PREFIX`").DefaultText("detected"),
		command.String(&o.EncryptionConfig, "encryption-config", "`FILE` with an EncryptionConfiguration to try first").
			MayBeEmpty(),
	}
	return append(o.File.Flags(), command.Rare(append(own, o.Standby.Flags()...)...)...)
}

// Kube returns the prefix and the keys of encryption at rest. It searches the node kits of view's repository.
func (o *ObjectOptions) Kube(ctx context.Context, c *command.Call, view backup.ViewOptions,
) (_ kube.Options, err error) {
	search := kube.KeyringOptions{Root: "/", Repo: view.Repo, Identities: view.Identities, Note: c.Note}
	if o.EncryptionConfig != "" {
		if search.Given, err = kube.ReadEncryptionConfig(o.EncryptionConfig); err != nil {
			return kube.Options{}, fail.New(fail.Usage, fmt.Errorf("--encryption-config: %w", err),
				"pass the file of kube-apiserver's --encryption-provider-config")
		}
	}
	return kube.Options{Prefix: o.Prefix, Keys: kube.NewKeyring(ctx, search)}, nil
}

// sourceFlags repeats those flags that lead to the backup which Call.Complete does not add.
func (o *ObjectOptions) sourceFlags(c *command.Call, at *command.PointOptions) []string {
	return c.RepeatEach(&c.Flags.AllowUnsigned, &at.Without, &o.Prefix, &o.EncryptionConfig,
		&c.Flags.SpoolDir, &o.Standby.Use, &o.Standby.Skip, &o.File.Name, &o.File.SkipHashCheck)
}

func (o *ObjectOptions) openRepo(ctx context.Context, s *command.Session, q *source.Request,
) (*keys.Repo, error) {
	r, _, err := o.openRepos(ctx, s, q, o.File.Name, o.File.Name)
	return r, err
}

// openRepos opens two files, or the store for "". The first result has the keys for both.
func (o *ObjectOptions) openRepos(ctx context.Context, s *command.Session, q *source.Request, a, b string,
) (first, second *keys.Repo, err error) {
	if a == "" || b == "" {
		if s.TypedIdentities, err = s.IdentitiesOrAsk(ctx); err != nil {
			return nil, nil, err
		}
	}
	if first, second, err = o.File.OpenSides(ctx, s, &o.Standby, q, a, b); err != nil {
		return nil, nil, err
	}
	kits := first.View
	if kits.Repo == nil {
		kits = second.View
	}
	first.Kube, err = o.Kube(ctx, s.Call, kits)
	return first, second, err
}

// noteUnread warns of objects that another API server keeps beside those of Kubernetes.
func noteUnread(ctx context.Context, c *command.Call, r *kube.Reader, namespace string) {
	if warning, err := r.Unread(ctx, namespace); err == nil && warning != "" {
		c.Warn("%s", warning)
	}
}

// openAt fetches a restore point, and reports which one it is. The caller must close the result.
func (o *ObjectOptions) openAt(ctx context.Context, s *command.Session, at point.Point,
) (*keys.Objects, error) {
	r, err := o.openRepo(ctx, s, source.Read(at))
	if err != nil {
		return nil, err
	}
	l, err := r.Locate(ctx, at)
	if err != nil {
		return nil, err
	}
	s.NotePoint("", l.Resolved())
	return r.OpenObjects(ctx, l)
}
