package backup

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	forging "etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

// A site is a repository after a plain setup of two masters, which take turns to write a history.
type site struct {
	*longLog
	t       *testing.T
	code    repotest.Host
	masters []repotest.Host
	// wrote has the master of each snapshot and segment, which the store has received a minute apart.
	wrote   map[string]written
	clock   time.Time
	newest  object.Revision
	content []byte
	info    dbfile.Info
}

type written struct {
	by trust.Key
	at time.Time
}

func newSite(t *testing.T, rng *rand.Rand, content []byte, info dbfile.Info) *site {
	t.Helper()
	s := &site{
		t: t, longLog: &longLog{rig: newRig(t)}, code: repotest.NewHost(t, "code"), wrote: map[string]written{},
		masters: []repotest.Host{repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2")},
		clock:   time.Now().Add(-time.Hour).Truncate(time.Second),
		newest:  info.Revision, content: content, info: info,
	}
	all := &coord.Roster{Hosts: []trust.Pin{s.masters[0].Pin(), s.masters[1].Pin()}}
	s.must(coord.CreateRoster(t.Context(), s.repo.Documents(), s.code.Signer, all))
	for step := range 2 + rng.IntN(8) {
		s.write(s.masters[rng.IntN(2)], step == 0 || rng.IntN(4) == 0)
	}
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// on opens a store as a machine with the recovery card does.
func (s *site) on(h repotest.Host, st store.Store) *repo.Repo {
	s.t.Helper()
	p := h.Policy()
	p.RosterKey = s.code.Signer.Key()
	r := forging.Must(repo.Open(s.t.Context(), st, "main")).Trusting(p)
	forging.Must(r.Signers().Apply(s.t.Context()))
	return r
}

func (s *site) laptop(st store.Store) *repo.Repo { return s.on(repotest.NewHost(s.t, "laptop"), st) }

func (s *site) write(by repotest.Host, isSnapshot bool) {
	s.repo, s.clock = s.on(by, s.st), s.clock.Add(time.Minute)
	var key string
	if isSnapshot {
		s.info.Revision = s.newest
		m := s.add(s.t, s.content, s.info, s.clock, false)
		key = manifestKey(m)
	} else {
		s.began = s.clock.Add(-time.Duration(s.newest+2) * longLogStep) // it is closed now
		s.record(s.t, s.newest+1, s.newest+2, "plain")
		s.newest += 2
		all := forging.Must(s.repo.Catalog(s.t.Context())).Segments
		key = all[len(all)-1].Key
	}
	s.wrote[key] = written{by.Signer.Key(), s.clock}
	s.must(os.Chtimes(s.file(key), s.clock, s.clock))
}

func manifestKey(m *object.Manifest) string {
	return object.ManifestKey(m.Timeline, m.Database.Revision, m.ID)
}

func (s *site) revoke(by *trust.Signer, pin trust.Pin, since time.Time) {
	s.t.Helper()
	lists := s.laptop(s.st).Signers()
	s.must(lists.SignEarlier(s.t.Context(), pin.Key, since, by))
	s.must(lists.Change(s.t.Context(), by, true, func(l *trust.AllowedSigners) (bool, error) {
		l.Revoke(pin, since)
		return true, nil
	}))
}

// uses reports whether a point has an object that a master has stored after a time.
func (s *site) uses(l *point.Located, pin trust.Pin, since time.Time) bool {
	return slices.ContainsFunc(append(forging.Must(l.Objects(s.t.Context()))[1:], manifestKey(l.Snapshot)),
		func(key string) bool {
			isBehind := slices.ContainsFunc(l.Behind, func(b object.Segment) bool { return b.Key == key })
			return s.wrote[key].by == pin.Key && s.wrote[key].at.After(since) && !isBehind
		})
}

func (s *site) choose(r *repo.Repo, p point.Point) (*point.Located, *point.RevokedError) {
	s.t.Helper()
	l, _, err := point.Choose(s.t.Context(), r, p, point.Options{})
	open, isOpen := errors.AsType[*point.RevokedError](err)
	if err != nil && (!isOpen || fail.ExitCode(err) != fail.Unsafe) {
		s.t.Fatalf("%+v: %v", p, err)
	}
	return l, open
}

// forgeries are what a master, or anybody else who can write to the store, can put among the lists.
var forgeries = map[string]func(s *site, pin trust.Pin, since time.Time) (isReadable bool){
	"a master's key": func(s *site, pin trust.Pin, since time.Time) bool {
		s.revoke(s.masters[1].Signer, pin, since)
		return true
	},
	"an operator whom nobody has pinned": func(s *site, pin trust.Pin, since time.Time) bool {
		s.revoke(repotest.NewHost(s.t, "mallory").Signer, pin, since)
		return true
	},
	"the code's signature of other bytes": func(s *site, pin trust.Pin, since time.Time) bool {
		list := trust.AllowedSigners{Serial: 7}
		list.Revoke(pin, since)
		doc := forging.Must(object.WithSignature(forging.Must(object.Seal("signers", 1, list)), s.code.Signer.Sign(nil)))
		repotest.PutRaw(s.t, s.st, "main/signers/00000007.json", doc)
		return true
	},
	"junk":           junk(1, "junk"),
	"nothing":        junk(1, ""),
	"a newer format": junk(1, string(forging.Must(object.Seal("signers", 99, trust.AllowedSigners{Serial: 1})))),
	"a large object": junk(1, string(make([]byte, 1<<20))),
	"a flood":        junk(600, "junk"),
}

func junk(n int, text string) func(*site, trust.Pin, time.Time) bool {
	return func(s *site, _ trust.Pin, _ time.Time) bool {
		s.must(os.MkdirAll(s.file("signers"), 0o700))
		for i := range n {
			s.must(os.WriteFile(s.file(fmt.Sprintf("signers/%08d.json", i+1)), []byte(text), 0o600))
		}
		return false
	}
}

// eachSite plays a property on random histories. since lies between two of their objects.
func eachSite(t *testing.T, n int, property func(s *site, m1 trust.Pin, since time.Time)) {
	t.Helper()
	content, info := snapshotFile(t, 3)
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for range n {
		s := newSite(t, rng, content, info)
		back := time.Duration(rng.IntN(len(s.wrote)+1)) * time.Minute
		property(s, s.masters[0].Pin(), s.clock.Add(30*time.Second-back))
	}
}

// TestUnverifiedRevocations: no list that a master can write changes a restore point unasked, or a verdict.
// Only the join code dismisses it, and then on all machines.
func TestUnverifiedRevocations(t *testing.T) {
	t.Parallel()
	for name, put := range forgeries {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachSite(t, 5, func(s *site, m1 trust.Pin, since time.Time) {
				want, _ := s.choose(s.laptop(s.st), point.Point{})
				pins := s.on(s.masters[1], s.st).Trust().Pins()
				isReadable := put(s, m1, since)
				master := s.on(s.masters[1], s.st)
				p := master.Trust()
				if !slices.Equal(p.Pins(), pins) || p.Decided() || len(p.Unverified()) == 0 {
					t.Fatalf("a master has the pins %v, and the findings %v", p.Pins(), p.Unverified())
				}
				s.must(master.Signers().Dismiss(t.Context(), s.masters[1].Signer))

				got, open := s.choose(s.laptop(s.st), point.Point{})
				switch isCovered := !isReadable || s.uses(want, m1, since); {
				case isCovered != (open != nil):
					t.Fatalf("question: %v, although the point has excluded data: %v", open, isCovered)
				case open == nil && got.Revision != s.newest,
					open != nil && open.With.Point.Revision != s.newest:
					t.Fatalf("want revision %d: %+v, %v", s.newest, got, open)
				case open != nil && open.Without != nil:
					got, again := s.choose(s.laptop(s.st), open.Without.Point)
					if again != nil || s.uses(got, m1, since) {
						t.Fatalf("the answer to %q has excluded data: %v", open, again)
					}
				}

				flagged := s.laptop(readOnly{s.st})
				flagged.Trust().IgnoreUnverified = true
				byFlag, _ := s.choose(flagged, point.Point{})
				deciding := s.laptop(s.st)
				repotest.PutRaw(t, s.st, "main/signers/00009999.json", []byte("unseen"))
				err := deciding.Signers().Dismiss(t.Context(), s.code.Signer)
				if fail.ExitCode(err) != fail.Unsafe {
					t.Fatalf("a decision about a list that nobody has seen: %v", err)
				}
				s.must(s.laptop(s.st).Signers().Dismiss(t.Context(), s.code.Signer))
				other := s.laptop(s.st)
				dismissed, open := s.choose(other, point.Point{})
				if open != nil || byFlag.Revision != s.newest || dismissed.Revision != s.newest ||
					len(other.Trust().Unverified()) > 0 {
					t.Fatalf("after the decision: %v, %v", open, other.Trust().Unverified())
				}

				// The decision is about those bytes, not about their name.
				s.must(os.WriteFile(forging.Must(filepath.Glob(s.file("signers/0*")))[0], []byte("other junk"), 0o600))
				if _, open := s.choose(s.laptop(s.st), point.Point{}); open == nil {
					t.Fatal("a list that was replaced after the decision raises no question")
				}
			})
		})
	}
}

// TestVerifiedRevocations: a restore gives the newest revision without revoked data, or asks. A copy that is
// made later, and a new join code, change nothing.
func TestVerifiedRevocations(t *testing.T) {
	t.Parallel()
	eachSite(t, 25, func(s *site, m1 trust.Pin, since time.Time) {
		s.revoke(s.code.Signer, m1, since)
		answer := func(st store.Store) (outcome string) {
			r := s.laptop(st)
			got, open := s.choose(r, point.Point{})
			if open != nil {
				if !open.IsVerified || open.With.Point.Revision != s.newest {
					t.Fatalf("want a choice of revision %d: %v", s.newest, open)
				}
				if outcome = "asked, "; open.Without == nil {
					return outcome
				}
				got, _ = s.choose(r, open.Without.Point)
			}
			if s.uses(got, m1, since) || open == nil && got.Revision != s.newest ||
				len(r.Trust().Unverified()) > 0 {
				t.Fatalf("revision %d of %d is revoked or older; unverified: %v", got.Revision, s.newest,
					r.Trust().Unverified())
			}
			return fmt.Sprint(outcome, got.Revision)
		}
		want := answer(s.st)

		next := repotest.NewHost(t, "new code")
		s.must(s.laptop(s.st).Signers().SignAgain(t.Context(), next.Signer))
		all := &coord.Roster{Hosts: []trust.Pin{m1, s.masters[1].Pin()}}
		s.must(coord.ReplaceRoster(t.Context(), s.repo.Documents(), next.Signer, all))
		s.code = next
		dir := filepath.Join(t.TempDir(), "copy")
		s.must(os.CopyFS(dir, os.DirFS(s.dir))) // every object gets a new time
		if got := answer(forging.Must(store.Open(t.Context(), store.Config{URL: "file://" + dir}))); got != want {
			t.Fatalf("in a later copy: %s, want %s", got, want)
		}
	})
}
