package store

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

var key = base64.StdEncoding.EncodeToString([]byte(strings.Repeat("\xfb\xff?k", 16)))

const (
	token = "sp=rwdl&se=2030-01-02T03:04:05Z&sv=2022-11-02&sr=c&sig=Ab%2Bc%2Fd%3D"
	query = "se=2030-01-02T03%3A04%3A05Z&sig=Ab%2Bc%2Fd%3D&sp=rwdl&sr=c&sv=2022-11-02"
)

// savedAs returns a text as editors and shells save it.
func savedAs(text string) []string {
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text + "\r\n")) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	return []string{
		text, text + "\n", text + "\r\n", "\ufeff" + text + "\r\n\r\n", "\n " + text + " \n", string(wide),
		`"` + text + "\"\n", "export AZURE_STORAGE_SECRET='" + text + "'\n",
	}
}

func TestReadAzureSecret(t *testing.T) {
	connection := "DefaultEndpointsProtocol=https;AccountName=prod;AccountKey=" + key
	const service = "https://prod.blob.core.windows.net/"
	for _, c := range []struct {
		isKey               bool
		text, want, problem string
	}{
		{true, key, key, ""},
		{true, key[:76] + "\n" + key[76:], key, ""},
		{true, connection + ";EndpointSuffix=core.windows.net", key, ""},
		{true, connection + ";BlobEndpoint=" + service + ";QueueEndpoint=https://q.example/", key, ""},
		{true, connection + ";EndpointSuffix=core.chinacloudapi.cn", "", "prod.blob.core.chinacloudapi.cn: set azure.endpoint"},
		{true, strings.Replace(connection, "prod", "test", 1), "", `account "test", not "prod"`},
		{true, "AccountName=prod AccountKey=" + key, "", "without semicolons"},
		{true, key[:85], "", "no account key"},
		{true, key + "\n" + key, "", "no account key"},
		{true, `[{"keyName": "key1", "value": "` + key + `"}]`, "", "JSON"},
		{true, token, "", "name it as sas_token_file"},
		{true, "", "", "is empty"},
		{false, token, query, ""},
		{false, "?" + token, query, ""},
		{false, query, query, ""},
		{false, strings.Replace(token, "Ab%2Bc%2Fd%3D", "Ab+c/d=", 1), query, ""},
		{false, strings.ReplaceAll(token, "&", "&amp;"), query, ""},
		{false, service + "backups?" + token, query, ""},
		{false, "BlobEndpoint=" + service + ";SharedAccessSignature=" + token, query, ""},
		{false, "https://test.blob.core.windows.net/backups?" + token, "", `account "test", not "prod"`},
		{false, "sp=rwdl", "", "no whole SAS token"}, // as a shell cuts it at the first &
		{false, token[:40] + "\n" + token[40:], "", "no whole SAS token"},
		{false, key, "", "name it as key_file"},
		{false, connection, "", "name it as key_file"},
	} {
		s, file := AzureSettings{Account: "prod"}, filepath.Join(t.TempDir(), "secret")
		if s.SASTokenFile = file; c.isKey {
			s.KeyFile, s.SASTokenFile = file, ""
		}
		for _, text := range savedAs(c.text) {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := s.ReadSecret()
			if got != c.want || (err != nil) != (c.problem != "") || err != nil &&
				(!strings.Contains(err.Error(), c.problem) || HoldsAzureSecret(err.Error())) {
				t.Errorf("%q: got %q, %v; want %q, %q", text, got, err, c.want, c.problem)
			}
		}
	}
}

func TestSASValidity(t *testing.T) {
	for token, want := range map[string]string{
		"se=2030-01-02":                      "2030-01-02T00:00:00Z",
		"se=2030-01-02T03%3A04Z":             "2030-01-02T03:04:00Z",
		"se=2030-01-02T03:04":                "2030-01-02T03:04:00Z",
		"se=2030-01-02T03:04:05":             "2030-01-02T03:04:05Z",
		"se=2030-01-02T03:04:05.1234567Z":    "2030-01-02T03:04:05Z",
		"se=2030-01-02T03:04:05%2B01:00":     "2030-01-02T02:04:05Z",
		"se=2030-01-02&ske=2030-01-01":       "2030-01-01T00:00:00Z",
		"se=2030-01-02&ske=2030-01-03":       "2030-01-02T00:00:00Z",
		"si=policy&st=2030-01-01&sv=1&sig=a": "0001-01-01T00:00:00Z",
	} {
		if _, end := SASValidity(token); end.Format(time.RFC3339) != want {
			t.Errorf("%s: got %v, want %s", token, end, want)
		}
	}
}
