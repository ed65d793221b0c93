package compat

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

// TestDatesBesidePrevious: importing again corrects the dates that 0.5.0 has misread, for this version and
// the previous release.
func TestDatesBesidePrevious(t *testing.T) {
	lab.Soak(t)
	s, etcd := newReader(t), lab.StartEtcd(t, lab.EtcdOptions{Version: etcdVersion})
	previous := site{lab.Tool(t, "previous/steward"), s.dir}
	s.runSteward(t, "identity new", s.dir+"/identity.txt")
	s.writeConfig(t, etcd.Endpoint(0), "encryption: {none: true}")
	check(t, os.Mkdir(s.dir+"/store", 0o700))
	check(t, os.Mkdir(s.dir+"/cron", 0o700))
	on := func(m time.Month, d int) time.Time { return time.Date(2025, m, d, 6, 25, 1, 0, time.Local) }
	for _, file := range []struct {
		name     string
		modified time.Time
	}{
		{"plain-28-02-2025.db", on(10, 20)}, // 0.5.0 has not read the name, and has stored a guess
		{"etcd-28-07-2025_06-25-01.db", on(12, 30)},
		{"etcd-05-08-2025_06-25-01.db", on(12, 30)}, // the file before settles the date
		{"other-03-04-2025_06-25-01.db", on(9, 15)}, // ambiguous
	} {
		name, modified := file.name, file.modified
		_, err := etcd.Client(t).Put(t.Context(), "file", name)
		check(t, err)
		path := s.dir + "/cron/" + name
		check(t, exec.Command(lab.Tool(t, "etcdctl"), "--endpoints", etcd.Endpoint(0), "snapshot", "save", path).Run())
		check(t, os.Chtimes(path, modified, modified))
	}
	const (
		importAll = "backup create --from-dir cron"
		corrected = `(?s)2025-09-\d\d .*other.*2025-08-0\d .*etcd-05.*2025-07-\d\d .*etcd-28.*2025-02-2\d .*plain`
	)
	previous.runSteward(t, importAll)
	misread := time.Date(2025, 6, 25, 0, 0, 0, 0, time.Local)
	s.setImportedDates(t, func(name string) time.Time { // as 0.5.0 has stored them
		if strings.HasPrefix(name, "plain") {
			return on(10, 20)
		}
		return misread
	})
	s.runSteward(t, "backup create")
	s.runSteward(t, "backup verify --all")
	if n := s.countPruned(t); n != 0 {
		t.Errorf("a monthly policy removes %d of the three files that are misdated 25 June", n)
	}
	s.expectExit(t, fail.OK, `(?s)(corrected the date.*){3}Undated: +other-\S+ \(ambiguous`, importAll)
	for _, by := range []site{previous, s} {
		if out := by.expectExit(t, fail.OK, "Imported: +0 files", importAll); strings.Contains(out, "corrected") {
			t.Errorf("a third import corrects a date:\n%s", out)
		}
		by.expectExit(t, fail.OK, corrected, "backup list --all")
		by.expectExit(t, fail.Unsafe, `(?s)file of 2025-08-0.*file of 2025-09-1`, "keys get file --to-time 2025-09-01")
		by.runSteward(t, "backup verify --all")
	}
	if n := s.countPruned(t); n != 0 {
		t.Errorf("a monthly policy removes %d of the files of four months", n)
	}
}

// TestGuessesBesidePrevious: the previous release keeps a file whose date is a guess, and finds no damage.
func TestGuessesBesidePrevious(t *testing.T) {
	lab.Soak(t)
	s, etcd := newReader(t), lab.StartEtcd(t, lab.EtcdOptions{Version: etcdVersion})
	previous := site{lab.Tool(t, "previous/steward"), s.dir}
	s.runSteward(t, "identity new", s.dir+"/identity.txt")
	s.writeConfig(t, etcd.Endpoint(0), "encryption: {none: true}")
	check(t, os.Mkdir(s.dir+"/store", 0o700))
	check(t, os.Mkdir(s.dir+"/cron", 0o700))
	check(t, exec.Command(lab.Tool(t, "etcdctl"), "--endpoints", etcd.Endpoint(0), "snapshot", "save",
		s.dir+"/cron/etcd-260115.db").Run())
	s.runSteward(t, "backup create --from-dir cron")
	previous.runSteward(t, "backup create")
	previous.runSteward(t, "backup verify --all")
	previous.expectExit(t, fail.OK, "kept until 9999", "backup prune --dry-run")
	previous.expectExit(t, fail.OK, "(?s)etcd-260115.db", "backup list")
}

// setImportedDates replaces the stored dates of the imported files.
func (s site) setImportedDates(t *testing.T, dateOf func(name string) time.Time) {
	signer := forge.Must(trust.LoadOrCreateSigner(s.dir + "/daemon/signing-key"))
	r := s.openRepository(t).Trusting(repotest.Host{Signer: signer}.Policy())
	archive := forge.Must(timeline.ReadArchive(t.Context(), r, forge.Must(r.Catalog(t.Context()))))
	for _, file := range slices.Clone(archive.Files) {
		file.Time = dateOf(file.Name)
		file.Basis = file.InferBasis()
		check(t, archive.NoteFile(t.Context(), file))
	}
}

// countPruned returns how many backups a monthly policy removes, once the files' 30 days are over.
func (s site) countPruned(t *testing.T) int {
	result, err := backup.Prune(t.Context(), backup.PruneOptions{
		Repo: s.openRepository(t), Policy: retention.Policy{Monthly: 1200}, DryRun: true,
		Now: func() time.Time { return time.Now().AddDate(0, 0, 31) },
	})
	check(t, err)
	return len(result.Remove)
}
