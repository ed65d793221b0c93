package setup

import (
	"path"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/term"
)

// TestKeptURLsAreNotForAClone, which has its own store or cluster name.
func TestKeptURLsAreNotForAClone(t *testing.T) {
	st, state := repotest.StoreOf(t), t.TempDir()+"/state"
	open := func(r *repo.Repo, err error) func(object.ClusterID) *repo.Repo {
		return func(id object.ClusterID) *repo.Repo {
			if err == nil && id != 0 {
				err = r.TrustingAnybody().Admit(t.Context(), id, time.Now())
			}
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
	}
	if err := KeepURLs(state, open(repo.Open(t.Context(), st, "main"))(1), map[string][]byte{"ping-url": {'x'}}); err != nil {
		t.Fatal(err)
	}
	for name, r := range map[string]*repo.Repo{
		"the same":        open(repo.Open(t.Context(), st, "main"))(0),
		"a new directory": nil,
		"an empty store":  open(repo.Open(t.Context(), repotest.StoreOf(t), "main"))(0),
		"another store":   open(repo.Open(t.Context(), repotest.StoreOf(t), "main"))(2),
		"another name":    open(repo.Open(t.Context(), st, "staging"))(1),
	} {
		if urls, hasKit := KeptURLs(state, r); hasKit != (name == "the same") || hasKit != (len(urls) == 1) {
			t.Errorf("%s: got %q, %t", name, urls, hasKit)
		}
	}
}

func TestURLFiles(t *testing.T) {
	const dropIn = "/etc/systemd/system/stewardd.service.d/x.conf"
	all := map[string][]byte{"notify-urls": {'n'}, "ping-url": {'p'}}
	for _, c := range []struct{ file, text, settings, written, named string }{
		{"/x", "", "", "notify-urls ping-url", "notify-urls ping-url"},
		{credentialsDir + "/notify-urls", "own", "", "ping-url", "ping-url"},
		{credentialsDir + "/ping-url", "\n", "", "notify-urls", "notify-urls ping-url"},
		{"/urls", "own", "notify: {urls_file: /urls}", "ping-url", "ping-url"},
		{"/x", "", "clusters: [{ping: {url_file: /lost}}]", "notify-urls", "notify-urls lost"},
		{dropIn, "[Service]\nLoadCredential=ping-url:/vault", "", "notify-urls", "notify-urls vault"},
		{dropIn, "[Service]\nLoadCredentialEncrypted=notify-urls:/vault", "", "ping-url", "ping-url"},
	} {
		m := Machine{Root: t.TempDir()}
		fixture.Put(t, m.Root, "/etc/systemd/system/stewardd.service", "[Service]\nExecStart=/stewardd\n")
		fixture.Put(t, m.Root, c.file, c.text)
		cfg, err := config.ResolveText("steward.yaml", []byte("store: /backups\n"+c.settings))
		if err != nil {
			t.Fatal(err)
		}
		var written, named []string
		for _, f := range m.URLFiles(cfg, all) {
			if written = append(written, path.Base(f.Path)); !f.Secret || f.Mode != 0o600 {
				t.Errorf("%s is not secret", f.Path)
			}
		}
		var p term.Page
		m.LackingURLs(cfg).PrintItem(&p, "m1")
		for word := range strings.FieldsSeq(p.String()) {
			if path.IsAbs(word) {
				named = append(named, path.Base(strings.TrimSuffix(word, ")")))
			}
		}
		if strings.Join(written, " ") != c.written || strings.Join(named, " ") != c.named {
			t.Errorf("%+v: writes %q, and says:\n%s", c, written, p.String())
		}
	}
	files := Machine{Root: t.TempDir()}.URLFiles(&config.Config{}, map[string][]byte{"ping-url.events": {'e'}})
	if len(files) != 2 || !strings.Contains(string(files[0].Content), "LoadCredential=ping-url.events:"+files[1].Path) {
		t.Errorf("the daemon does not get a further cluster's URL: %+v", files)
	}
}
