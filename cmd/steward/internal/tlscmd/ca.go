package tlscmd

import (
	"context"

	"filippo.io/age"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/membership/pki"
)

// caOptions name a CA. The zero value is the one in the default directory, or that of this machine's etcd.
type caOptions struct {
	path, key string
	// loaded is kept once its key was read, which may have come from standard input.
	loaded *pki.Authority
}

func (o *caOptions) flags() []*command.Flag {
	return []*command.Flag{
		command.String(&o.path, "ca", "`DIR` or file of the CA").
			DefaultText("./" + pki.DefaultCADir + ", else etcd's CA on this machine"),
		o.keyFlag(),
	}
}

func (o *caOptions) keyFlag() *command.Flag {
	return command.String(&o.key, "ca-key", "key `FILE`, - for stdin (default: beside the CA)")
}

// load returns the CA. It has a key if and only if withKey is set.
func (o *caOptions) load(ctx context.Context, s *command.Session, withKey bool,
) (a *pki.Authority, err error) {
	if a = o.loaded; a == nil {
		path, key := o.path, o.key
		if path == "" {
			if path, err = pki.FindCA(s.Machine(), s.EtcdName(), withKey && key == ""); err != nil {
				return nil, err
			}
		}
		a, err = pki.LoadCA(path, pki.KeyOptions{
			Key: key, Stdin: s.Stdin, NoKey: !withKey && key != "-",
			Identities: func() ([]age.Identity, error) { return s.IdentitiesOrAsk(ctx) },
		})
		if err != nil {
			return nil, err
		}
	}
	if a.Key != nil {
		o.loaded = a
	}
	if !withKey {
		return &pki.Authority{Cert: a.Cert, Chain: a.Chain}, nil
	}
	return a, nil
}
