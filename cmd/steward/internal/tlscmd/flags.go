package tlscmd

import (
	"context"
	"time"

	"filippo.io/age"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/input"
	"etcd-steward/membership/pki"
)

func roleFlag(roles *[]string) *command.Flag {
	return command.List(roles, "role", "only this `ROLE`, such as server, peer, admin or apiserver; may be repeated")
}

func hostFlag(hosts *[]string) *command.Flag {
	return command.List(hosts, "host", "further DNS `NAME` or IP address; may be repeated")
}

func keyTypeFlag(name *string) *command.Flag {
	return command.String(name, "key-type", "`TYPE`: p256, p384, p521, rsa2048, rsa3072, rsa4096, ed25519")
}

func trustSubjectFlag(trust *bool) *command.Flag {
	return command.Bool(trust, "trust-subject", "keep a subject despite a wrong key or an unknown CA")
}

func newNamesFlag(allow *bool) *command.Flag {
	return command.Bool(allow, "allow-new-names", "accept another common name, and fewer hosts than before")
}

func validityFlag(text *string) *command.Flag {
	return command.String(text, "validity", "`DURATION` of certificates, as in 90d (default: 1y)")
}

// parseValidity returns the value of --validity; 0 if it is not set.
func parseValidity(c *command.Call, typed string) (time.Duration, error) {
	if typed == "" {
		return 0, nil
	}
	d, err := input.ParseDuration(typed)
	if err != nil {
		return 0, c.Usage("--validity: %v", err)
	}
	if d < time.Second {
		return 0, c.Usage("--validity %s: want a duration such as 12h, 90d or 2y", typed)
	}
	return d, nil
}

// rejectFlags returns an error if one of the flags is set.
func rejectFlags(c *command.Call, when string, flags ...command.Variable) error {
	for _, flag := range flags {
		if c.Given(flag) {
			return c.Usage("%s cannot be used %s", c.FlagName(flag), when)
		}
	}
	return nil
}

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
