package lab

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/sas"

	"etcd-steward/backup/store"
)

// Azurite is a running emulator of Azure Blob Storage on loopback, with one account and one container.
type Azurite struct {
	Account, Container string
	// Addr is the server's host and port, and Endpoint the URL of the account.
	Addr, Endpoint string
	Key, KeyFile   string
}

// StartAzurite starts Azurite, which sends no telemetry.
func StartAzurite(t T) *Azurite {
	t.Helper()
	dir, key := t.TempDir(), make([]byte, 64)
	_, _ = rand.Read(key)
	a := &Azurite{
		Account: "lab", Container: "backups", Addr: FreeAddr(t), Key: base64.StdEncoding.EncodeToString(key),
		KeyFile: filepath.Join(dir, "key"),
	}
	a.Endpoint = "http://" + a.Addr + "/" + a.Account
	if err := os.WriteFile(a.KeyFile, []byte(a.Key+"\n"), 0o600); err != nil {
		t.Fatalf("start Azurite: %v", err)
	}
	host, port, _ := net.SplitHostPort(a.Addr)
	cmd := exec.Command(Tool(t, "azurite"), "--disableTelemetry", "--blobHost", host, "--blobPort", port,
		"--location", dir, "--silent")
	cmd.Env = append(os.Environ(), "AZURITE_ACCOUNTS="+a.Account+":"+a.Key)
	proc := Start(t, "azurite", cmd)
	t.Cleanup(proc.Kill)
	Eventually(t, 3*time.Minute, "Azurite listens", func() error {
		c, err := net.Dial("tcp", a.Addr)
		if err != nil {
			if ended := proc.alive(); ended != nil {
				t.Fatalf("start Azurite: %v", ended)
			}
			return err
		}
		return c.Close()
	})
	if _, err := a.Client(t).Create(context.Background(), nil); err != nil {
		t.Fatalf("create the container: %v", err)
	}
	return a
}

func (a *Azurite) credential(t T) *container.SharedKeyCredential {
	t.Helper()
	key, err := container.NewSharedKeyCredential(a.Account, a.Key)
	if err != nil {
		t.Fatalf("Azurite's key: %v", err)
	}
	return key
}

// Client returns the SDK's client of the container, for what steward never does.
func (a *Azurite) Client(t T) *container.Client {
	t.Helper()
	var o container.ClientOptions
	o.PerCallPolicies = []policy.Policy{olderVersion{}}
	c, err := container.NewClientWithSharedKeyCredential(a.Endpoint+"/"+a.Container, a.credential(t), &o)
	if err != nil {
		t.Fatalf("a client of Azurite: %v", err)
	}
	return c
}

// olderVersion asks for a version of the API that Azurite knows.
type olderVersion struct{}

// Do implements policy.Policy.
func (olderVersion) Do(req *policy.Request) (*http.Response, error) {
	req.Raw().Header["x-ms-version"] = []string{"2023-11-03"} //nolint:staticcheck // in the SDK's spelling
	return req.Next()
}

// Token returns a SAS token for the container, with permissions such as "rwdl".
func (a *Azurite) Token(t T, permissions string, until time.Time) string {
	t.Helper()
	query, err := sas.BlobSignatureValues{
		Version: "2023-11-03", ContainerName: a.Container, Permissions: permissions, ExpiryTime: until.UTC(),
	}.SignWithSharedKey(a.credential(t))
	if err != nil {
		t.Fatalf("sign a SAS token: %v", err)
	}
	return query.Encode()
}

// StoreConfig returns the configuration of a prefix in the container, with the account's key.
func (a *Azurite) StoreConfig(prefix string) store.Config {
	cfg := store.Config{URL: "az://" + a.Container + "/" + prefix}
	cfg.Azure = store.AzureOptions{
		AzureSettings: store.AzureSettings{Account: a.Account, Endpoint: a.Endpoint, KeyFile: a.KeyFile},
		Secret:        &a.Key,
	}
	return cfg
}
