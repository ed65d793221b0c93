package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// StoreConfig returns the configuration for store.Open. It reads the S3 keys.
func (c *Config) StoreConfig() (store.Config, error) {
	if c.withoutBackups != "" {
		return store.Config{}, fail.New(fail.Usage,
			fmt.Errorf("no store configured for %s: %s has only other clusters", c.withoutBackups, c.path),
			hint.F("to back it up too: {steward setup}"))
	}
	if c.Store == "" {
		return store.Config{}, fail.New(fail.Usage, errors.New("no store configured"),
			hint.F("set --store or STEWARD_STORE to a directory or s3://bucket/prefix, or store: in %s; on a running master: {steward setup}; elsewhere, pass the recovery card with --config FILE",
				DefaultPath))
	}
	sc, err := c.storeConfig(c.Store, c.S3, c.Azure, "")
	if c.copyInUse == "" {
		sc.S3.InlineCA = c.card.StoreCA
	}
	if c.oldest {
		sc.S3.Oldest = isWrittenOnce
	}
	return sc, err
}

// storeConfig is StoreConfig for the settings in the block at a path.
func (c *Config) storeConfig(url string, s3 S3, a Azure, block string) (store.Config, error) {
	login := &checker{Config: c}
	if login.checkLogin(block, s3, a); login.problems != nil {
		return store.Config{}, fail.New(fail.Usage, login.problems, "")
	}
	if store.AbilitiesOfURL(url).Settings == store.AzureBlock {
		return c.azureConfig(url, a, join(block, "azure"))
	}
	at := join(block, "s3")
	s := store.S3Options{
		Endpoint: s3.Endpoint, Region: s3.Region, CAFile: s3.CAFile, Profile: s3.Profile,
		ObjectLock: store.ObjectLock{Mode: s3.ObjectLock.Mode, Days: s3.ObjectLock.Days},
		Encryption: s3.encryption(),
		KeyFiles: store.KeyFiles{
			AccessKeyID: s3.AccessKeyIDFile, SecretAccessKey: s3.SecretAccessKeyFile,
			SessionToken: s3.SessionTokenFile,
		},
	}
	if c.given(at + ".path_style") {
		s.PathStyle = &s3.PathStyle
	}
	for _, k := range []struct {
		field, path string
		to          *string
	}{
		{at + ".access_key_id_file", s3.AccessKeyIDFile, &s.AccessKeyID},
		{at + ".secret_access_key_file", s3.SecretAccessKeyFile, &s.SecretAccessKey},
		{at + ".session_token_file", s3.SessionTokenFile, &s.SessionToken},
	} {
		text, err := c.readSecret(k.field, k.path)
		if err != nil && c.ignoresS3(k.field) {
			return store.Config{URL: url}, nil
		} else if err != nil {
			return store.Config{}, err
		}
		*k.to = strings.TrimSpace(string(text))
	}
	if s.AccessKeyID == "" && s.Profile == "" {
		s.AccessKeyID, s.SecretAccessKey, s.SessionToken = c.keys.ID, c.keys.Secret, c.keys.Token
	}
	return store.Config{URL: url, S3: s}, nil
}

// effectiveRecipients is Recipients for any store.
func (c *Config) effectiveRecipients() ([]age.Recipient, error) {
	e := c.Encryption
	if e.None {
		return nil, nil
	}
	keys := e.Recipients
	if e.RecipientsFile != "" {
		more, err := c.recipientsFile(e.RecipientsFile)
		if err != nil {
			return nil, err
		}
		keys = slices.Concat(keys, more)
	}
	all, err := envelope.ParseRecipients(keys)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.origin("encryption"), err)
	}
	if len(all) == 0 {
		return nil, fail.Refused(errors.New("no encryption recipients configured"),
			hint.F("set --recipient age1... (from `{steward identity new}` or age-keygen), encryption.recipients in the config, or --no-encryption"))
	}
	return all, nil
}

// recipientsFile reads a file with one public key per line and comments, like age -R.
func (c *Config) recipientsFile(path string) ([]string, error) {
	const field = "encryption.recipients_file"
	text, err := input.ReadFile(path, maxFile)
	if err != nil {
		return nil, c.fileError(field, err)
	}
	var keys []string
	for line := range strings.Lines(string(input.Text(text))) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			keys = append(keys, strings.TrimPrefix(line, "Public key: ")) // as age-keygen prints it
		}
	}
	if _, err := envelope.ParseRecipients(keys); err != nil {
		return nil, c.fileError(field, fmt.Errorf("%s: %w", path, err))
	}
	if len(keys) == 0 {
		return nil, c.fileError(field, fmt.Errorf("%s contains no public key", path))
	}
	return keys, nil
}

// sseSpellings maps the names in consoles and other tools to the values of S3's header.
var sseSpellings = map[string]string{
	"aes256": "AES256", "aes-256": "AES256", "sse-s3": "AES256",
	"aws:kms": "aws:kms", "kms": "aws:kms", "sse-kms": "aws:kms",
	"aws:kms:dsse": "aws:kms:dsse", "dsse-kms": "aws:kms:dsse",
}

func (s S3) encryption() store.Encryption { return store.Encryption{Mode: s.SSE, KMSKey: s.KMSKey} }

// Flags returns the flags with which a machine without a configuration uses the store in the same way.
func (c stores) Flags() (words []string) {
	for _, f := range []struct{ name, value string }{
		{"--store", c.Store},
		{"--s3-endpoint", c.S3.Endpoint},
		{"--s3-region", c.S3.Region},
		{"--s3-ca-file", c.S3.CAFile},
		{"--s3-sse", c.S3.SSE},
		{"--s3-kms-key", c.S3.KMSKey},
	} {
		if f.value != "" {
			words = append(words, f.name, f.value)
		}
	}
	if c.S3.PathStyle != (c.S3.Endpoint != "") {
		words = append(words, fmt.Sprint("--s3-path-style=", c.S3.PathStyle))
	}
	if store.AbilitiesOfURL(c.Store).Settings == store.AzureBlock {
		words = append(words, c.Azure.Flags()...)
	}
	if c.oldest {
		words = append(words, "--s3-oldest-versions")
	}
	return words
}

// ReadOldestVersions makes the store in use ignore overwrites and deletions of the objects that steward
// writes once. It is for one recovery, so the file has no such setting.
func (c stores) ReadOldestVersions() { c.oldest = true }

func isWrittenOnce(key string) bool { return !strings.Contains(key, "/"+object.CoordinationPrefix) }
