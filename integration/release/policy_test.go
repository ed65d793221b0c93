package release

import (
	"errors"
	"io"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"etcd-steward/backup"
	"etcd-steward/backup/changelog"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/rekey"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/standby"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
	"etcd-steward/restore"
)

// A reader is a Go program that wants the data of a golden repository.
type reader struct {
	*testing.T
	from, to *repo.Repo // to is empty, and has a policy
	ids      []age.Identity
	snapshot *object.Manifest
	segment  object.Segment
	kit      *kit.Manifest
}

func closed[C io.Closer](c C, err error) error {
	if err != nil {
		return err
	}
	return c.Close()
}

func errorOf[T any](_ T, err error) error { return err }

func (r reader) locate() (*point.Located, error) {
	return point.Locate(r.Context(), r.from, point.Point{}, point.Options{Identities: r.ids})
}

func (r reader) view() backup.ViewOptions {
	return backup.ViewOptions{Repo: r.from, Identities: r.ids, Scratch: r.TempDir()}
}

func (r reader) recipients() []age.Recipient {
	return []age.Recipient{forge.Must(age.GenerateX25519Identity()).Recipient()}
}

// waysToData are the exported ways to read or copy the data of a repository.
var waysToData = map[string]func(r reader) error{
	"Repo.Data":        func(r reader) error { return closed(r.from.Data(r.Context(), r.snapshot, 0, -1)) },
	"Repo.SegmentData": func(r reader) error { return closed(r.from.SegmentData(r.Context(), r.segment)) },
	"repo.OpenView": func(r reader) error {
		v := forge.Must(repo.OpenView(r.Context(), r.from, 0))
		defer v.Close()
		return closed(v.Repo.Data(r.Context(), r.snapshot, 0, -1))
	},
	"changelog.OpenSegment": func(r reader) error {
		return closed(changelog.OpenSegment(r.Context(), r.from, r.segment, r.ids))
	},
	"rebuild.FromRepo": func(r reader) error {
		segments := rebuild.FromRepo(r.from, []object.Segment{r.segment}, r.ids)
		return errorOf(rebuild.Marks(r.Context(), segments))
	},
	"rebuild.CheckObject": func(r reader) error { return rebuild.CheckObject(r.Context(), r.from, r.snapshot, nil) },
	"Kits.Open": func(r reader) error {
		return errorOf(kit.StoreOf(r.from.Documents()).Open(r.Context(), r.kit, r.ids))
	},
	"Kits.CopyTo": func(r reader) error {
		return errorOf(kit.StoreOf(r.from.Documents()).CopyTo(r.Context(), kit.StoreOf(r.to.Documents()),
			func(key string, damage error) { r.Errorf("%s: %v", key, damage) }))
	},
	"Located.Materialise": func(r reader) error {
		l, err := r.locate()
		if err != nil {
			return err
		}
		return errorOf(l.Materialise(r.Context(), point.MaterialiseOptions{Path: r.TempDir() + "/db"}))
	},
	"backup.Export": func(r reader) error {
		return errorOf(backup.Export(r.Context(),
			backup.ExportOptions{Repo: r.from, Identities: r.ids, To: r.TempDir() + "/db"}))
	},
	"backup.OpenView": func(r reader) error { return closed(backup.OpenView(r.Context(), r.snapshot, r.view())) },
	"backup.History": func(r reader) error {
		span, err := point.LocateSpan(r.Context(), r.from, point.Point{}, point.Point{},
			point.Options{Identities: r.ids})
		if err != nil {
			return err
		}
		for _, err := range backup.History(r.Context(), span, query.Prefix("/"), r.view()) {
			if err != nil {
				return err
			}
		}
		return nil
	},
	"backup.Compact": func(r reader) error {
		return errorOf(backup.Compact(r.Context(), backup.CompactOptions{
			Repo: r.from, Identities: r.ids, Scratch: r.TempDir(), Host: "reader",
			Recipients: []age.Recipient{r.ids[0].(*age.X25519Identity).Recipient()},
		}))
	},
	"backup.Copy": func(r reader) error {
		return errorOf(backup.Copy(r.Context(), backup.CopyOptions{From: r.from, To: r.to}))
	},
	"rekey.Run": func(r reader) error {
		return errorOf(rekey.Run(r.Context(), rekey.Options{
			From: r.from, To: r.to, Identities: r.ids, Recipients: r.recipients(), Scratch: r.TempDir(),
		}))
	},
	"verify.Run": func(r reader) error {
		return errorOf(verify.Run(r.Context(),
			verify.Options{Repo: r.from, All: true, Identities: r.ids, Scratch: r.TempDir(), Host: "reader"}))
	},
	"verify.Run without an identity": func(r reader) error {
		return errorOf(verify.Run(r.Context(), verify.Options{Repo: r.from, Scratch: r.TempDir(), Host: "reader"}))
	},
	"standby.Update": func(r reader) error {
		return errorOf(standby.Update(r.Context(),
			standby.Options{Dir: r.TempDir() + "/standby", Repo: r.from, Identities: r.ids}))
	},
	"restore.Prepare and Execute": func(r reader) error {
		p, err := restore.Prepare(r.Context(), restore.Options{
			Repo: r.from, Identities: r.ids, DataDir: r.TempDir() + "/etcd", Name: "m1", Single: true, Clone: true,
			InitialAdvertisePeerURLs: []string{"http://127.0.0.1:2380"},
		})
		if err != nil {
			return err
		}
		return errorOf(p.Execute(r.Context()))
	},
}

// TestNoDataWithoutPolicy: each way refuses a repository without a policy, and writes to no store. It works
// after either call that the error names.
func TestNoDataWithoutPolicy(t *testing.T) {
	t.Parallel()
	const sums = `find store to -type f -exec sha256sum {} + | sort`
	for name, way := range waysToData {
		t.Run(name, func(t *testing.T) {
			g := openGolden(t, "testdata/golden/e2003568.tar.gz")
			policy := repotest.NewHost(t, "reader").Policy()
			for _, pinned := range g.repo.Trust().Pins() {
				policy.Ring.Add(pinned.Pin, pinned.Roles)
			}
			r := reader{
				T: t, ids: g.identities(), snapshot: forge.Must(g.repo.Manifest(t.Context(), g.newest())),
				segment: g.catalog().Segments[0], kit: readKit(g, g.repo).(*kit.Manifest),
			}
			reopen := func() {
				g.run("if [ -d recorded ]; then rm -r store to; cp -a recorded store; else cp -a store recorded; fi; mkdir to")
				r.from, r.to = g.openBare("store"), g.openBare("to").Trusting(policy)
			}

			reopen()
			before := g.run(sums)
			err := way(r)
			if !errors.Is(err, repo.ErrNoPolicy) || fail.ExitCode(err) != fail.Unsafe {
				t.Fatalf("without a policy: %v (exit code %d)", err, fail.ExitCode(err))
			}
			contains(t, "the error", err.Error(), "Repo.Trusting ", "Repo.TrustingAnybody ")
			if after := g.run(sums); after != before {
				t.Errorf("the refusal has changed a store:\n%s\nbecame\n%s", before, after)
			}
			r.from.Trusting(policy)
			if err := way(r); err != nil {
				t.Errorf("with a policy: %v", err)
			}
			reopen()
			r.from.TrustingAnybody()
			if err := way(r); err != nil {
				t.Errorf("trusting anybody: %v", err)
			}
		})
	}
}

// TestNoCopyIntoRepositoryWithoutPolicy: the target judges what it already has, so it needs a policy too.
func TestNoCopyIntoRepositoryWithoutPolicy(t *testing.T) {
	t.Parallel()
	g := openGolden(t, "testdata/golden/e2003568.tar.gz")
	g.run("mkdir to")
	r := reader{T: t, from: g.repo, to: g.openBare("to"), ids: g.identities()}
	for _, name := range []string{"backup.Copy", "rekey.Run"} {
		if err := waysToData[name](r); !errors.Is(err, repo.ErrNoPolicy) {
			t.Errorf("%s: %v", name, err)
		}
	}
	r.to.TrustingAnybody()
	if err := waysToData["rekey.Run"](r); fail.ExitCode(err) != fail.Usage {
		t.Errorf("a rekey without a key to sign with: %v", err)
	}
	if written := g.run("find to -type f"); written != "" {
		t.Errorf("the target has:\n%s", written)
	}
}

// TestOnlyDocumentsWithoutPolicy: of all that any release has stored, a repository without a policy withholds
// exactly the objects that are compressed or encrypted, apart from the key of a CA.
func TestOnlyDocumentsWithoutPolicy(t *testing.T) {
	t.Parallel()
	for _, archive := range goldenArchives(t) {
		g := openGolden(t, archive)
		for dir := range strings.FieldsSeq(g.run("dirname */main")) {
			// A nil policy is none, also after a decision to trust anybody.
			st := g.openBare(dir).TrustingAnybody().Trusting(nil).Store()
			for _, key := range repotest.KeysOf(t, st) {
				content := read(t, filepath.Join(g.dir, dir, "main", key))
				isData := strings.HasPrefix(content, "\x28\xb5\x2f\xfd") ||
					strings.HasPrefix(content, "age-encryption.org/") && path.Base(key) != "ca.key.age"
				err := closed(st.Get(t.Context(), key, 0, -1))
				if isData && !errors.Is(err, repo.ErrNoPolicy) || !isData && err != nil {
					t.Errorf("%s: %s/main/%s: %v", archive, dir, key, err)
				}
			}
		}
	}
}

// openBare opens a repository without a policy.
func (g *golden) openBare(dir string) *repo.Repo {
	st := forge.Must(store.Open(g.t.Context(), store.Config{URL: g.dir + "/" + dir}))
	return forge.Must(repo.Open(g.t.Context(), st, "main"))
}
