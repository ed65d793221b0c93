package config

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/store"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// ErrRecipientsLeftOut is wrapped in the refusal to write to a configured store what its configured
// recipients could not open. Such a backup would be the default restore point.
var ErrRecipientsLeftOut = errors.New("leaves out the configured recipient")

// A storePlace is where a store is: its URL, and the server of a bucket or container.
type storePlace struct{ url, server string }

// configuredEncryption is what the file says, before flags and variables.
type configuredEncryption struct {
	stores     []storePlace // the first one and its copies
	recipients []string
	// hasRecipients also counts a recipients file, to which --recipient only adds.
	hasRecipients bool
}

// rememberEncryption must precede the flags.
func (r *resolver) rememberEncryption() {
	if r.opts.Rewrites {
		return
	}
	e, c := r.Encryption, &r.configured
	dir, _ := r.credentialsDirectory()
	credential := filepath.Join(dir, credentialNames["encryption.recipients_file"])
	_, unseen := os.Stat(credential)
	c.recipients = slices.Clone(e.Recipients)
	c.hasRecipients = len(e.Recipients) > 0 || e.RecipientsFile != "" ||
		!e.None && unseen == nil && !isBlank(credential)
	for _, cp := range append([]Copy{{Store: r.Store, S3: r.S3, Azure: r.Azure}}, r.Copies...) {
		if respellStore(&cp.Store, &cp.S3, &cp.Azure); cp.Store != "" {
			c.stores = append(c.stores, storePlace{cp.Store, cp.Server()})
		}
	}
}

// dropRecipients lets --no-encryption override the file, as --recipient does.
func (r *resolver) dropRecipients() {
	e := &r.Encryption
	if !e.None || r.opts.Rewrites || r.origin("encryption.none").Kind != originFlag {
		return
	}
	e.RecipientsFile = ""
	if r.origin("encryption.recipients").Kind == originFile {
		e.Recipients = nil
	}
}

// Recipients returns the public keys that can decrypt backups. It returns none without an error only for
// encryption: {none: true}. It refuses flags that leave out a configured one in a configured store.
func (c *Config) Recipients() ([]age.Recipient, error) {
	// Without --store, flags only say how the configured store is reached.
	isNamed := c.Store != "" && c.origin("store").Kind == originFile || c.copyInUse != ""
	return c.checkedRecipients(isNamed || c.isConfigured(storePlace{c.Store, c.Stores().Server()}))
}

// RecipientsIn is Recipients for a command that writes to another store than the one in use.
func (c *Config) RecipientsIn(to store.Config) ([]age.Recipient, error) {
	at := storePlace{to.URL, to.S3.Endpoint}
	if store.AbilitiesOfURL(to.URL).Settings == store.AzureBlock {
		at.server = to.Azure.ServiceURL()
	}
	return c.checkedRecipients(c.isConfigured(at))
}

func (c *Config) checkedRecipients(inConfiguredStore bool) ([]age.Recipient, error) {
	all, err := c.effectiveRecipients()
	if err != nil || !inConfiguredStore {
		return all, err
	}
	refuse := func(field, which string) error {
		from := c.origin(field).Name
		return fail.Refused(fmt.Errorf("%s %w%s", from, ErrRecipientsLeftOut, which),
			hint.F("repeat the command without %s; to change the recipients, edit %s", from, c.path))
	}
	if c.Encryption.None && c.configured.hasRecipients {
		return nil, refuse("encryption.none", "s")
	}
	for _, key := range c.configured.recipients {
		key = strings.TrimSpace(key)
		if !slices.ContainsFunc(all, func(r age.Recipient) bool { return fmt.Sprint(r) == key }) {
			return nil, refuse("encryption.recipients", fmt.Sprintf(" %.80s", key))
		}
	}
	return all, nil
}

// isConfigured reports whether a place is the file's store or a copy, or a cluster's repository in one.
func (c *Config) isConfigured(at storePlace) bool {
	return slices.ContainsFunc(c.configured.stores, func(own storePlace) bool {
		return at.is(own) || slices.ContainsFunc(c.Clusters, func(cl Cluster) bool {
			return at.is(own.below(cl.Name)) || own.is(at.below(cl.Name))
		})
	})
}

func (p storePlace) below(name string) storePlace {
	return storePlace{strings.TrimRight(p.url, "/") + "/" + name, p.server}
}

// is reports whether two places are the same, without using the network.
func (p storePlace) is(other storePlace) bool {
	if a, b := store.Directory(p.url), store.Directory(other.url); a != "" || b != "" {
		x, _ := os.Stat(a) // a missing directory has only its name
		y, _ := os.Stat(b)
		return a == b || x != nil && y != nil && os.SameFile(x, y)
	}
	return path.Clean(p.url) == path.Clean(other.url) &&
		address.Same(plainServer(p.server), plainServer(other.server))
}

// plainServer returns a server without its default port, and "" for AWS, whose endpoints share their buckets.
func plainServer(server string) string {
	u, err := url.Parse(server)
	if err != nil {
		return server
	}
	if strings.HasSuffix(strings.ToLower(u.Hostname()), ".amazonaws.com") {
		return ""
	}
	u.Host = strings.TrimSuffix(u.Host, map[string]string{"http": ":80", "https": ":443"}[u.Scheme])
	return u.String()
}

// IsUnchosen reports that neither recipients nor plain text were chosen.
func (e Encryption) IsUnchosen() bool {
	return !e.None && len(e.Recipients) == 0 && e.RecipientsFile == ""
}
