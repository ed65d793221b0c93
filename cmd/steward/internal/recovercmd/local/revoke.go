package local

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/trust"
	"etcd-steward/cmd/steward/internal/command"
)

// revoke ends the trust in the keys of the lost host.
func (j *job) revoke(ctx context.Context) error {
	if j.secrets.JoinCode == "" {
		return errors.New("no join code was typed")
	}
	pins, err := j.rosterHosts(ctx)
	if err != nil {
		return err
	}
	lost := lostKeys(pins, j.Replaces, j.IsNameInUse || j.Replaces == command.Hostname())
	if len(lost) == 0 {
		return errors.New("the roster has no earlier key of that host")
	}
	for _, pin := range lost {
		code, err := j.secretFlag("--join-code-file", j.secrets.JoinCode)
		if err == nil {
			err = j.steward(ctx, []string{"backup", "trust", "revoke", pin.Host, pin.Key.String()}, code...)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lostKeys returns a host's keys in the roster. If a present master has that name, the last one is its own.
func lostKeys(roster []trust.Pin, host string, isNameInUse bool) []trust.Pin {
	keys := slices.DeleteFunc(slices.Clone(roster), func(p trust.Pin) bool { return p.Host != host })
	if isNameInUse {
		return keys[:max(0, len(keys)-1)]
	}
	return keys
}
