package config

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"etcd-steward/backup/store"
)

// TestRenewedKeys replaces the keys in each kind of file while a store is open, and revokes the old ones.
func TestRenewedKeys(t *testing.T) {
	for _, c := range []struct{ name, s3, refusal string }{
		{"key files", "access_key_id_file: D/id, secret_access_key_file: D/id, session_token_file: D/token", "ExpiredToken"},
		{"credentials", "region: r", "InvalidAccessKeyId"},
		{"profile", "profile: own", "AccessDenied"},
		{"process", "profile: process", "InvalidAccessKeyId"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var valid atomic.Int64
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("X-Amz-Request-Id", "1")
				if !strings.Contains(r.Header.Get("Authorization"), fmt.Sprintf("=id%d/", valid.Load())) ||
					r.Header.Get("X-Amz-Security-Token") != fmt.Sprint("token", valid.Load()) {
					http.Error(w, "<Error><Code>"+c.refusal+"</Code></Error>", http.StatusForbidden)
				}
			}))
			defer server.Close()
			dir := t.TempDir()
			for name, value := range map[string]string{
				"AWS_ACCESS_KEY_ID": "", "AWS_PROFILE": "", "AWS_EC2_METADATA_DISABLED": "true",
				"AWS_CONFIG_FILE": dir + "/config", "AWS_SHARED_CREDENTIALS_FILE": dir + "/credentials",
			} {
				t.Setenv(name, value)
			}
			renew := func() {
				n := valid.Add(1)
				keys := fmt.Sprintf("aws_access_key_id=id%d\naws_secret_access_key=s\naws_session_token=token%[1]d\n", n)
				files := map[string]string{
					"id": fmt.Sprintf("id%d\r\n", n), "token": fmt.Sprint("token", n),
				}
				switch c.name {
				case "credentials":
					files = map[string]string{"credentials": "[default]\n" + keys}
				case "profile":
					files = map[string]string{"config": "[profile own]\n" + keys}
				case "process":
					files = map[string]string{
						"config": "[profile process]\ncredential_process=cat " + dir + "/json\n",
						"json":   fmt.Sprintf(`{"Version":1,"AccessKeyId":"id%d","SecretAccessKey":"s","SessionToken":"token%[1]d"}`, n),
					}
				}
				for name, text := range files {
					if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
						t.Fatal(err)
					}
				}
			}
			renew()
			cfg, err := resolve(t, small+"s3: {endpoint: '"+server.URL+"', "+strings.ReplaceAll(c.s3, "D/", dir+"/")+"}", Options{})
			if err != nil {
				t.Fatal(err)
			}
			sc, err := cfg.StoreConfig()
			if err != nil {
				t.Fatal(err)
			}
			var st store.Store
			for round := range 4 {
				if round%3 == 0 { // a daemon opens its store again with the settings of its start
					if st, err = store.Open(t.Context(), sc); err != nil {
						t.Fatal(err)
					}
				}
				if _, err := st.Head(t.Context(), "a"); err != nil {
					t.Errorf("round %d: %v", round, err)
				}
				renew()
			}
			valid.Add(1)
			_, err = st.Get(t.Context(), "a", 0, -1)
			if err == nil || !strings.HasSuffix(err.Error(), "(after 2 attempts)") {
				t.Errorf("without valid keys: got %v, want one further attempt", err)
			}
		})
	}
}
