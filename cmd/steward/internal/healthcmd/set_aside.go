package healthcmd

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/foreign"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/rootdir"
	"etcd-steward/restore/planner"
)

// The names that steward gives. They are narrow, since a person will remove what matches.
const (
	stampForm   = `\d{8}T\d{6}[-.0-9A-Za-z]*$`
	scratchForm = `^steward-scratch-\d+$`
	partialForm = `\.steward-[0-9A-Z]{26}\.partial$`
	// A tag is a plan's ID, a time or a hash.
	oldFileForm = `\.(steward|undone|retired)-([a-z0-9]+-)*[0-9a-fTZ]{6,}(\.new)?$|\.before-` + stampForm
)

// usualDataDirs are searched even if no etcd names them, as after the removal of a member.
var usualDataDirs = []string{"/var/lib/etcd", "/var/lib/etcd/default"}

// A keptSearch collects what steward has set aside on a machine.
type keptSearch struct {
	found []host.Kept
	etcd  string // whose data is searched now
}

// addSetAside gives a cluster its own old data, since its state decides about them. The first gets the rest.
func addSetAside(ctx context.Context, all []subject, i int, k *checkup.Checkup, in *health.Input) {
	here := &in.Examined
	for _, kept := range findSetAside(k.Machine, all[i].StateDir(), k.Cluster.Snapshot.Spool) {
		owns := func(s subject) bool { return kept.Etcd != "" && s.EtcdName() == kept.Etcd }
		if i == max(0, slices.IndexFunc(all, owns)) {
			here.Kept = append(here.Kept, kept)
		}
	}
	here.MayHavePlan = here.Kept != nil && mayHaveLocalPlan(ctx, all[i].Session, k.Machine)
}

// findSetAside is the one list of what steward has set aside. spool may be "".
func findSetAside(m *host.Machine, state, spool string) []host.Kept {
	var k keptSearch
	kubernetes := filepath.Dir(m.Manifests)
	settings := []string{
		filepath.Dir(config.DefaultPath), filepath.Dir(config.DefaultPath) + "/credentials",
		kubernetes, kubernetes + "/pki", kubernetes + "/pki/etcd",
	}
	for _, w := range slices.Concat(m.Etcds, m.Parts) {
		if w.Parked != "" {
			k.add(host.HeldManifest, m.Path(w.Parked))
		}
		for _, file := range append(control.EditableFiles(&w), w.Path) {
			settings = append(settings, filepath.Dir(file))
		}
	}
	for _, e := range m.Etcds {
		dirs, _ := e.DataDirs() // another finding says why they are unknown
		k.etcd = e.Name
		k.searchDataDirs(m, dirs)
		for _, c := range m.Certificates(&e) {
			settings = append(settings, filepath.Dir(c.Path), filepath.Dir(c.Key))
		}
	}
	k.etcd = ""
	k.searchDataDirs(m, usualDataDirs)
	for _, dir := range slices.DeleteFunc(settings, func(dir string) bool { return !filepath.IsAbs(dir) }) {
		k.search(host.OldFile, m.Path(dir), oldFileForm)
	}
	k.search(host.OldFile, m.Path(m.ParkedDir()), "")
	k.search(host.OldFile, m.Path(kubernetes), "^steward-kept$")
	k.search(host.OldSnapshot, filepath.Join(state, "restores"), `^\d+$`)
	k.search(host.OldSnapshot, filepath.Join(state, "backups"), "")
	k.search(host.OldSnapshot, filepath.Join(state, "survivors"), `\.db$`)
	if backups, _ := fs.Glob(os.DirFS(state), "store/*/*/snapshots"); backups != nil {
		k.add(host.OldSnapshot, filepath.Join(state, "store"))
	}
	for _, dir := range []string{spool, foreign.TempDir(), filepath.Join(state, "survivors")} {
		k.search(host.Leftover, dir, scratchForm)
	}
	return k.found
}

func (k *keptSearch) searchDataDirs(m *host.Machine, dirs []string) {
	for _, dir := range dirs {
		if real, err := disk.Resolve(m.Path(dir)); err == nil {
			k.searchData(filepath.Dir(real), regexp.QuoteMeta(filepath.Base(real)+"."))
			k.searchData(real, `(member\.)?`)
		}
	}
}

// searchData finds what has replaced a data directory, or was to, under names that begin with base.
func (k *keptSearch) searchData(dir, base string) {
	k.search(host.OldData, dir, "^"+base+"bak-"+stampForm)
	k.search(host.UnusedData, dir, "^"+base+"new-"+stampForm)
	k.search(host.Leftover, dir, partialForm+"|"+scratchForm)
}

func (k *keptSearch) search(sort host.KeptSort, dir, form string) {
	names, _ := rootdir.Names(dir) // most are missing
	slices.Sort(names)
	isNamed := regexp.MustCompile(form).MatchString
	for _, name := range names {
		if path := filepath.Join(dir, name); isNamed(name) && !awaitsCertificate(path) {
			k.add(sort, path)
		}
	}
}

// awaitsCertificate recognizes the key of a request that no CA has answered yet. It has replaced no file.
func awaitsCertificate(dir string) bool {
	if !strings.HasPrefix(filepath.Base(dir), ".steward-csr-") {
		return false
	}
	replaced, _ := fs.Glob(os.DirFS(dir), "*.kept")
	return replaced == nil
}

// add dates a path by the last change in it, which a rename is too. A time in its name can be much older.
func (k *keptSearch) add(sort host.KeptSort, path string) {
	if slices.ContainsFunc(k.found, func(known host.Kept) bool { return known.Path == path }) {
		return
	}
	changed, entries := int64(0), 0
	_ = filepath.WalkDir(path, func(name string, _ fs.DirEntry, _ error) error {
		if info, err := os.Lstat(name); err == nil {
			changed = max(changed, platform.ChangeTime(info))
		}
		if entries++; entries == rootdir.MaxNames {
			return fs.SkipAll
		}
		return nil
	})
	k.found = append(k.found, host.Kept{Sort: sort, Path: path, Etcd: k.etcd, Since: time.Unix(0, changed)})
}

// mayHaveLocalPlan reports whether a plan is unfinished that no configured store shows, or that is unknown.
func mayHaveLocalPlan(ctx context.Context, s *session.Session, m *host.Machine) bool {
	isHeld := func(w host.Workload) bool { return w.Held }
	isOpen := func(dir string) bool {
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			return false
		}
		_, current, err := planner.LocalPlans(ctx, s.StateDir(), dir, s.Note)
		return err != nil || current.Open
	}
	return slices.ContainsFunc(slices.Concat(m.Etcds, m.Parts), isHeld) ||
		isOpen(s.LocalStoreDir()) || isOpen(planner.LastLocalStore(s.StateDir()))
}
