package config

import (
	"fmt"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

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
