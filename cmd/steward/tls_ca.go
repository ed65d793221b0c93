package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/config"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/cadir"
)

func caFlags() []cli.Flag {
	return []cli.Flag{
		command.TextFlag("ca", "`DIR` or file of the CA (default: ./"+cadir.Default+", else etcd's CA on this machine)"),
		authorityKeyFlag(),
	}
}

func authorityKeyFlag() cli.Flag {
	return command.TextFlag("ca-key", "`FILE` with the CA's key, or - for stdin (default: beside its certificate)")
}

func validityFlag() cli.Flag {
	return command.TextFlag("validity", "`DURATION` of new certificates, as in 90d or 2y (default: 1y)")
}

// validity returns the value of --validity; 0 if it is not set.
func validity(c *command.Call) (time.Duration, error) {
	if !c.IsSet("validity") {
		return 0, nil
	}
	text := c.String("validity")
	if number, ok := strings.CutSuffix(text, "y"); ok {
		if years, err := strconv.ParseUint(number, 10, 16); err == nil {
			text = strconv.FormatUint(years*365, 10) + "d"
		}
	}
	d, err := config.ParseDuration(text)
	if err != nil || time.Duration(d) < time.Second {
		return 0, c.Usage("--validity %s: want a duration such as 12h, 90d or 2y", c.String("validity"))
	}
	return time.Duration(d), nil
}

// authority returns the CA that caFlags name. It has a key if and only if withKey is set.
func authority(ctx context.Context, s *command.Session, withKey bool) (a *pki.Authority, err error) {
	if a = s.CA; a == nil {
		path, key := s.String("ca"), s.String("ca-key")
		if path == "" {
			if path, err = cadir.Find(host.Detect("/"), s.String("etcd"), withKey && key == ""); err != nil {
				return nil, err
			}
		}
		a, err = cadir.Load(path, cadir.Options{
			Key: key, Stdin: s.Stdin, NoKey: !withKey && key != "-",
			Identities: func() ([]age.Identity, error) { return s.IdentitiesOrAsk(ctx) },
		})
		if err != nil {
			return nil, err
		}
	}
	if a.Key != nil {
		s.CA = a
	}
	if !withKey {
		return &pki.Authority{Cert: a.Cert, Chain: a.Chain}, nil
	}
	return a, nil
}

// checkClocks refuses if the clocks of this machine and the members that reported theirs differ too much.
func checkClocks(v *probe.View) error {
	offsets, agreed := map[string]time.Duration{}, v.Agreed()
	for _, a := range v.Answers {
		switch {
		case !a.ClockKnown:
		case a.MemberID == 0:
			offsets[a.Endpoint] = a.Clock
		default:
			offsets[agreed.NameOf(a.MemberID)] = a.Clock
		}
	}
	return pki.CheckClocks(offsets)
}
