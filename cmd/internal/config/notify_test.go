package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestNotifyURLInConfig checks that a URL in the wrong place is rejected without being quoted.
func TestNotifyURLInConfig(t *testing.T) {
	for _, text := range []string{
		"notify: URL", "notify: [URL]", "notify: {urls: [URL]}", "notify: {urls_file: URL}",
		"clusters: [{ping: URL}]", "clusters: [{ping: {url_file: URL}}]",
	} {
		_, err := resolve(t, strings.ReplaceAll(text, "URL", `"https://host/s3cr3t"`)+"\n", Options{})
		if err == nil || strings.Contains(err.Error(), "s3cr3t") || !strings.Contains(err.Error(), "_file") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestNotifyCredentials checks that URLs are read from credentials, stay out of the effective config, and
// that clusters do not share a dead man's switch.
func TestNotifyCredentials(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"notify-urls", "ping-url", "ping-url.c"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("s3cr3t-"+name+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := resolve(t, `clusters:
- {name: a, endpoints: ["http://127.0.0.1:1"]}
- {name: b, endpoints: ["http://127.0.0.1:2"]}
- {name: c, endpoints: ["http://127.0.0.1:3"]}
`, Options{LookupEnv: func(name string) (string, bool) {
		value, ok := map[string]string{"CREDENTIALS_DIRECTORY": dir}[name]
		return value, ok
	}})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"s3cr3t-ping-url", "", "s3cr3t-ping-url.c"} {
		if got, err := c.Clusters[i].PingURL(); got != want || err != nil {
			t.Errorf("cluster %d: got %q, %v, want %q", i, got, err, want)
		}
	}
	if got, err := c.NotifyURLs(); got != "s3cr3t-notify-urls\n" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	for _, s := range c.Effective() {
		if strings.Contains(s.Value, "s3cr3t") {
			t.Errorf("%s shows a URL", s.Field)
		}
	}
	if err := os.Chmod(c.Notify.URLsFile, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := c.NotifyURLs(); err == nil {
		t.Error("a file that others can read is accepted")
	}
}
