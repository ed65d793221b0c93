package local

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/term"
)

func TestPrintProtections(t *testing.T) {
	urls := filepath.Join(t.TempDir(), "urls")
	err := os.WriteFile(urls, []byte("https://hook.invalid\n"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		settings     string
		members      int
		notify, heal bool
	}{
		{"", 3, true, true},
		{"", 1, true, false},
		{"clusters: [{name: a, heal: {enabled: true}}]", 3, true, false},
		{"notify: {urls_file: " + urls + "}", 3, false, true},
	} {
		cfg, err := config.ResolveText("steward.yaml", []byte("store: /backups\n"+c.settings))
		if err != nil {
			t.Fatal(err)
		}
		var p term.Page
		printProtections(&p, cfg, "m1", c.members)
		if strings.Contains(p.String(), "credentials/notify-urls") != c.notify ||
			strings.Contains(p.String(), "steward setup --heal") != c.heal {
			t.Errorf("%+v:\n%s", c, p.String())
		}
	}
}
