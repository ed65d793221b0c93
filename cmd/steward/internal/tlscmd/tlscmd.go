// Package tlscmd has the commands of `steward tls`, and the kind of plan that rolls certificates out.
package tlscmd

import (
	"time"

	"etcd-steward/cmd/internal/operation/certificates"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/input"
	"etcd-steward/membership/pki"
)

// Command returns `steward tls`.
func Command() *command.Spec {
	return &command.Spec{
		Name: "tls", Summary: "issue, check, enable and rotate etcd's certificates",
		Commands: []*command.Spec{
			checkCommand(), initCommand(), issueCommand(), enableCommand(), rotateCommand(), csrCommand(),
			installCommand(), recoverCommand(), renewCommand(),
		},
	}
}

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

func caFlags(o *certificates.CAOptions) []*command.Flag {
	return []*command.Flag{
		command.String(&o.Path, "ca", "`DIR` or file of the CA").
			DefaultText("./" + pki.DefaultCADir + ", else etcd's CA on this machine"),
		caKeyFlag(o),
	}
}

func caKeyFlag(o *certificates.CAOptions) *command.Flag {
	return command.String(&o.Key, "ca-key", "key `FILE`, - for stdin (default: beside the CA)")
}
