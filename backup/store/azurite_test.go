package store_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/storetest"
)

func onAzurite(t *testing.T, server *lab.Azurite, token string) store.Config {
	cfg := server.StoreConfig(t.Name())
	if o := &cfg.Azure; token != "" {
		o.KeyFile, o.SASTokenFile, o.Secret = "", t.TempDir()+"/none", &token
	}
	return cfg
}

// TestAzurite runs the conformance suite with the account's key, and with a token on a bad network.
func TestAzurite(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	server := lab.StartAzurite(t)
	t.Run("key", func(t *testing.T) {
		storetest.Run(t, func(t *testing.T) store.Store { return open(t, onAzurite(t, server, "")) },
			storetest.Options{})
	})
	t.Run("token", func(t *testing.T) {
		storetest.Run(t, func(t *testing.T) store.Store {
			tr := storetest.NewTransport(storetest.TransportOptions{
				Seed: lab.Seed(t) | 1,
				Chance: map[storetest.Fault]float64{
					storetest.LostAnswer: 0.05, storetest.LateError500: 0.03, storetest.Refused: 0.03,
					storetest.Reset: 0.03, storetest.Error503: 0.03, storetest.CutBody: 0.05,
				},
			})
			cfg := onAzurite(t, server, server.Token(t, "rwdl", time.Now().Add(time.Hour)))
			cfg.S3.Transport, cfg.S3.BackoffMax = tr.Wrap, 5*time.Millisecond
			return open(t, cfg)
		}, storetest.Options{Lossy: true, Quick: true})
	})
	t.Run("blocks", func(t *testing.T) {
		s := open(t, onAzurite(t, server, ""))
		for round := range 5 {
			raceInBlocks(t, s, fmt.Sprint(round))
		}
	})
}

func TestAzuriteRefusals(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	server := lab.StartAzurite(t)
	s := open(t, onAzurite(t, server, ""))
	if got := probe(t, s); !strings.HasPrefix(got, "exclusive create yes (also multipart), compare-and-swap yes") {
		t.Errorf("Probe: got %q", got)
	}
	wrongKey, missing := onAzurite(t, server, ""), onAzurite(t, server, "")
	wrongKey.Azure.Secret, wrongKey.Azure.KeyFile, missing.URL = &mockKey, t.TempDir(), "az://missing"
	for _, c := range []struct {
		cfg        store.Config
		kind       store.Kind
		text, hint string
	}{
		{wrongKey, store.Denied, "failed to authenticate", "which login"}, // Azure has another code
		{missing, store.NoBucket, "ContainerNotFound", "create the container"},
		{onAzurite(t, server, server.Token(t, "rl", time.Now().Add(time.Hour))), store.Denied, "Permission", "grant"},
		{onAzurite(t, server, server.Token(t, "rwdl", time.Now().Add(-time.Hour))), store.BadCredentials, "expired", "renew"},
	} {
		_, err := open(t, c.cfg).Put(t.Context(), "a", src(nil), store.PutOptions{})
		wantAzureFailure(t, err, c.kind, c.text, c.hint)
	}
	if _, err := s.Put(t.Context(), "old", src([]byte("x")), store.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := server.Client(t).NewBlobClient(t.Name()+"/old").SetTier(t.Context(), blob.AccessTierArchive, nil); err != nil {
		t.Fatal(err)
	}
	_, err := s.Get(t.Context(), "old", 0, -1)
	wantAzureFailure(t, err, store.Unreadable, "BlobArchived", "rehydrate")
	archived := false
	for info := range s.List(t.Context(), "old", "") {
		archived = info.Archived
	}
	if !archived {
		t.Error("the listing does not call the blob archived")
	}
}
