package control

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
)

// TestUndoRefusesForgedEdits checks that edits read from the store cannot change files that this plan cannot
// have changed.
func TestUndoRefusesForgedEdits(t *testing.T) {
	const tag = "20260102-abcdef"
	root := t.TempDir()
	for path, text := range map[string]string{
		"etc/systemd/system/etcd.service": "[Service]\nEnvironmentFile=/etc/etcd.env\nExecStart=/usr/bin/etcd\n",
		"etc/etcd.env":                    "ETCD_NAME=a\nETCD_DATA_DIR=/var/lib/etcd\n",
		"etc/shadow":                      "root:secret",
		"etc/shadow.steward-" + tag:       "root::",
		"usr/sbin/ip":                     "a program",
		"tmp/evil":                        "evil",
		"etc/etcd.env.steward-other":      "ETCD_NAME=other\n",
	} {
		fixture.Put(t, root, path, text)
	}
	m := host.Detect(root)
	real, err := Configure(m, only(t, root), map[string]string{"name": "b"}, tag)
	if err != nil || len(real) != 1 {
		t.Fatalf("got %+v, %v", real, err)
	}
	before := snapshot(t, root)
	forged := map[string]Edit{
		"another file":          {Path: "/etc/shadow", Kept: "/etc/shadow.steward-" + tag, Tag: tag},
		"another file as new":   {Path: "/usr/sbin/ip", New: true, Tag: tag},
		"a program's directory": {Path: "/usr/sbin", New: true, Tag: tag},
		"a new file somewhere":  {Path: "/etc/profile.d/x.sh", Kept: "/tmp/evil", Tag: tag},
		"evil content":          {Path: "/etc/etcd.env", Kept: "/tmp/evil", Tag: tag},
		"another plan's content": {
			Path: "/etc/etcd.env", Kept: "/etc/etcd.env.steward-other",
			Tag: "other",
		},
		"another plan's, by its tag": {Path: "/etc/etcd.env", Kept: "/etc/etcd.env.steward-other", Tag: tag},
		"an old file as new":         {Path: "/etc/etcd.env", New: true, Tag: tag},
		"the unit as new":            {Path: "/etc/systemd/system/etcd.service", New: true, Tag: tag},
		"a way out": {
			Path: "/etc/../etc/shadow", Kept: "/etc/shadow.steward-" + tag,
			Tag: tag,
		},
		"a relative path": {Path: "etc/etcd.env", Kept: "etc/etcd.env.steward-" + tag, Tag: tag},
		"nothing":         {},
		"a tag that is a path": {
			Path: "/etc/etcd.env", Kept: "/etc/etcd.env.steward-x/../../tmp/evil",
			Tag: "x/../../tmp/evil",
		},
	}
	for what, e := range forged {
		for _, edits := range [][]Edit{{e}, {real[0], e}, {e, real[0]}} {
			err := UndoEdits(m, tag, edits)
			if fail.ExitCode(err) != fail.Unsafe || fail.AdviceOf(err).IsZero() ||
				!strings.Contains(err.Error(), e.Path) {
				t.Errorf("%s: got %v", what, err)
			}
		}
	}
	path := forged["a tag that is a path"]
	if err := UndoEdits(m, path.Tag, []Edit{path}); fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("a tag that is a path: got %v", err)
	}
	if after := snapshot(t, root); !maps.Equal(before, after) {
		t.Errorf("files were changed: %v, before %v", after, before)
	}
	for range 2 {
		if err := UndoEdits(m, tag, real); err != nil {
			t.Fatal(err)
		}
	}
	if text, err := os.ReadFile(filepath.Join(root, "etc/etcd.env")); err != nil ||
		!strings.Contains(string(text), "ETCD_NAME=a\n") {
		t.Errorf("the real change was not undone: %s, %v", text, err)
	}
}
