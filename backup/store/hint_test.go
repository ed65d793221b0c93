package store

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"etcd-steward/internal/atomicfile"
)

// TestHintsAreTyped checks that a script in cmd/steward produces the error of each hint with a real server or
// disk, and runs the hint's command.
func TestHintsAreTyped(t *testing.T) {
	scripts, err := filepath.Glob("../../cmd/steward/testdata/*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	var followed []string
	for _, name := range scripts {
		for _, m := range regexp.MustCompile(`(?m)^follow '(.+)'$`).FindAllStringSubmatch(read(t, name), -1) {
			followed = append(followed, strings.ReplaceAll(m[1], "''", "'"))
		}
	}
	// Errors that no script can produce.
	elsewhere := map[hintID]string{
		hintID(SourceFailed): "TestLocalDiskFails", hintDisk: "TestLocalDiskFails",
		hintID(Locked):      "TestMinIOLock",
		hintID(Unavailable): "TestGivesUp", hintSlow: "TestStalledServer",
		hintID(Damaged): "TestFlippedOnTheWay",
		hintID(Changed): "TestSwapLostThenReplaced", hintDeleteFull: "TestLocalDiskFails",
		hintKMS:            "TestKMSRefusals",
		hintID(Unreadable): "TestUnreadable", hintLostWrites: "TestPutReadsBack",
		hintFileSystem: "TestLocalDiskFails",
	}
	for _, id := range []hintID{
		hintAzureLogin, hintAzureDenied, hintAzureContainer, hintAzureLocked, hintAzureArchived,
		hintAzureBusy, hintAzureInvalid, hintAzureConnect, hintAzureCertificate, hintAzureNamespace,
		hintAzureWorkload, hintAzureManaged,
	} {
		elsewhere[id] = "TestAzureRefusals, and the tests beside it"
	}
	for id, hint := range hints {
		found := elsewhere[id] != ""
		for _, text := range followed {
			found = found || strings.HasPrefix(hint, text)
		}
		if !found {
			t.Errorf("no script follows the hint for %q: %s", id, hint)
		}
	}
	for _, text := range followed {
		n := 0
		for _, hint := range hints {
			if strings.HasPrefix(hint, text) {
				n++
			}
		}
		if n != 1 {
			t.Errorf("%d hints begin with %q, want 1", n, text)
		}
	}
	// This test would not find a hint outside of errors.go.
	sources, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range sources {
		loose := regexp.MustCompile(`(?i)\bhint(:| :?=) *["` + "`]").FindString(read(t, name))
		if loose != "" && !strings.HasSuffix(name, "_test.go") {
			t.Errorf("%s: %s: hints belong in errors.go", name, loose)
		}
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestLocalDiskFails checks the hints for I/O errors of the store's disk, and of the disk with the source.
func TestLocalDiskFails(t *testing.T) {
	s, err := openFile(t.TempDir(), RateLimits{})
	if err != nil {
		t.Fatal(err)
	}
	unreadable, err := os.OpenFile(filepath.Join(t.TempDir(), "x"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unreadable.Close() }()
	files := s.(*fileStore)
	_, put := s.Put(t.Context(), "a", Source{Reader: unreadable, Size: 1}, PutOptions{})
	for _, c := range []struct {
		err  error
		kind Kind
		hint string
	}{
		{put, SourceFailed, "check the disk that holds the local file: dmesg"},
		{
			s.(*fileStore).fail("get", "a", syscall.EIO), Unavailable,
			"check the disk that holds the store: dmesg",
		},
		{
			&Error{Op: "delete", Kind: NoSpace}, NoSpace,
			"raise the store's quota; it has no room even for a deletion",
		},
		{files.fail("put", "a", atomicfile.ErrNoLinks), Unavailable, hintFileSystem.text(files.root).String()},
		{files.fail("put", "a", explainLock(syscall.ENOLCK)), Unavailable, hintFileSystem.text(files.root).String()},
		// An object is copied from another store, which fails.
		{
			&Error{Kind: SourceFailed, Err: &Error{Op: "get", Kind: Denied}}, SourceFailed,
			hintID(Denied).text().String(),
		},
	} {
		if KindOf(c.err) != c.kind || HintFor(c.err).String() != c.hint {
			t.Errorf("%v: hint %q, want %q", c.err, HintFor(c.err), c.hint)
		}
	}
}

func TestHintQuotesPath(t *testing.T) {
	dir := t.TempDir() + "/my $(touch ran)"
	_, err := openFile(dir, RateLimits{})
	if got, want := HintFor(err), "mkdir -p -m 0700 '"+dir+"'"; !strings.HasSuffix(got.String(), want) {
		t.Errorf("%v: hint %q, want it to end with %q", err, got, want)
	}
}
