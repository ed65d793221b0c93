package kit_test

import (
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"

	"etcd-steward/backup/kit"
	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
)

const credentials = "/etc/steward/credentials/"

// TestURLs also checks what keeps them from the machine in releases that do not take them out.
func TestURLs(t *testing.T) {
	root := t.TempDir()
	for file, text := range map[string]string{
		"/etc/systemd/system/etcd.service": "[Service]\nExecStart=/usr/bin/etcd --name a --listen-peer-urls http://10.0.0.1:2380\n",
		"/srv/urls":                        "ntfy://a\n", "/srv/blank": "\n", "/srv/large": strings.Repeat("x", 1<<15),
	} {
		fixture.Put(t, root, file, text)
	}
	k, err := kit.Collect(host.Detect(root), kit.Options{URLs: map[string]string{
		"notify-urls": "/srv/urls", "ping-url": "", "ping-url.a": "/srv/blank", "ping-url.b": "/srv/large",
		"ping-url.c": "/srv/none", "ping-url.d": "/srv",
	}})
	if err != nil {
		t.Fatal(err)
	}
	archive, err := k.Archive()
	if err == nil {
		k, err = kit.Read(archive)
	}
	if err != nil {
		t.Fatal(err)
	}
	if e := k.Find(credentials + "notify-urls"); e == nil || e.Mode != 0o600 || kit.Allowed(e.Path) {
		t.Errorf("the entry is %+v", e)
	}
	var missing []string
	for _, m := range k.Missing {
		missing = append(missing, m.Path)
	}
	if want := []string{credentials + "ping-url", "/srv", "/srv/large"}; !slices.Equal(missing, want) {
		t.Errorf("missing are %q, want %q", missing, want)
	}
	if got := k.TakeURLs(); len(got) != 1 || string(got["notify-urls"]) != "ntfy://a\n" || len(k.TakeURLs()) > 0 {
		t.Errorf("got %q", got)
	}
}

func TestTakeURLsTakesNothingElse(t *testing.T) {
	k := &kit.Kit{Entries: []kit.Entry{
		{Path: credentials + "notify-urls", Mode: fs.ModeSymlink, Data: []byte("x")},
		{Path: credentials + "ping-url", Data: make([]byte, 1<<15)},
	}}
	for _, name := range []string{
		"age-recipients", "s3-ca", "../steward.yaml", "notify-urls.a", "ping-url.", "ping-url...", "ping-url./a",
		"a/ping-url", "ping-url.a\nExecStart=x", "ping-url.a:b", "ping-url.%h", "ping-url.events",
	} {
		k.Entries = append(k.Entries, kit.Entry{Path: credentials + name, Data: []byte("x")})
	}
	if got := slices.Collect(maps.Keys(k.TakeURLs())); !slices.Equal(got, []string{"ping-url.events"}) {
		t.Errorf("took %q", got)
	}
}
