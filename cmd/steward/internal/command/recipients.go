package command

import (
	"errors"
	"os"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// adviseRecipients gives the refusal of other recipients the command that uses the configured ones.
func (c *Call) adviseRecipients(err error) error {
	if !errors.Is(err, config.ErrRecipientsLeftOut) {
		return err
	}
	again := c.Again(&c.Flags.Recipients, &c.Flags.NoEncryption)
	if f := c.flagOf(&c.Flags.Recipients); f != nil && os.Getenv(f.env) != "" {
		again = hint.F("{env -u %s %s}", f.env, again)
	}
	return fail.Hint(err, hint.F("change the recipients only in the configuration; to use those: %s", again))
}
