package config

import (
	"errors"
	"testing"

	"filippo.io/age"

	"etcd-steward/internal/fail"
)

func TestRecipientsOfConfiguredBucket(t *testing.T) {
	other, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	const text = small + "s3: {endpoint: s3.example.com}\ncopies: [{store: s3://spare}]\n"
	for _, c := range []struct {
		store, endpoint   string
		rewrites, refused bool
	}{
		{refused: true},
		{rewrites: true},
		{endpoint: "https://192.0.2.1", refused: true},
		{store: "first", refused: true},
		{store: "second", refused: true},
		{store: "S3://bucket/prefix/", refused: true},
		{store: "s3://bucket/prefix/main", refused: true},
		{store: "s3://bucket/prefix", endpoint: "https://S3.example.com:443/", refused: true},
		{store: "s3://spare", endpoint: "s3.eu-west-1.amazonaws.com", refused: true},
		{store: "s3://spare"}, // on the first store's server
		{store: "s3://bucket/prefix2"},
		{store: "s3://bucket/prefix", endpoint: "other.example.com"},
	} {
		flags := []Flag{{"--recipient", "encryption.recipients", other.Recipient().String()}}
		for _, f := range []Flag{{"--store", "store", c.store}, {"--s3-endpoint", "s3.endpoint", c.endpoint}} {
			if f.Value != "" {
				flags = append(flags, f)
			}
		}
		cfg, err := resolve(t, text, Options{Flags: flags, Rewrites: c.rewrites})
		if err != nil {
			t.Fatal(err)
		}
		_, err = cfg.Recipients()
		refused := errors.Is(err, ErrRecipientsLeftOut) && fail.ExitCode(err) == fail.Unsafe
		if refused != c.refused || !refused && err != nil {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
