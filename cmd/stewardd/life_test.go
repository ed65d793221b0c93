package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/provider"
	"etcd-steward/integration/repotest"
)

// TestLife runs daemons with the documented roles on each server, and behind each provider's profile.
func TestLife(t *testing.T) {
	lab.System(t)
	t.Parallel()
	t.Run("minio", func(t *testing.T) {
		newLife(t, lab.S3Options{MinIO: true, Versioning: true}, provider.Profile{}).live()
	})
	for _, p := range append(provider.All(), provider.Profile{Name: "versitygw"}) {
		t.Run(p.Name, func(t *testing.T) { newLife(t, lab.S3Options{Accounts: true}, p).live() })
	}
}

func TestLifeOnCeph(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	for name, versions := range map[string]bool{"plain": false, "versions": true} {
		t.Run(name, func(t *testing.T) {
			ceph := lab.S3Options{Ceph: true, Versioning: versions}
			newLife(t, ceph, provider.Profile{Unconditional: versions}).live()
		})
	}
}

// TestLeasesFail checks that snapshots and the change log go on, whatever the store answers about leases.
func TestLeasesFail(t *testing.T) {
	lab.System(t)
	t.Parallel()
	for name, reply := range map[string]provider.Reply{
		"no ETag matches": {
			Source: "seen on Ceph 16.2.15, in a bucket with versions",
			When:   func(r *http.Request) bool { return r.Header.Get("If-Match") != "" },
			Status: http.StatusPreconditionFailed, Code: "PreconditionFailed",
		},
		"only the mark is written": {
			When: func(r *http.Request) bool {
				return r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/coordination/") &&
					!strings.Contains(r.URL.Path, "/recorded/")
			},
			Status: http.StatusBadRequest, Code: "InvalidRequest",
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, lab.S3Options{Accounts: true}, provider.Profile{Replies: []provider.Reply{reply}})
			d := l.startAs("backup", settings{name: "m1", schedule: "@every 3s", changes: quick})
			d.awaitLog(time.Minute, "msg=recording ")
			for range 2 {
				last := l.put(10)
				l.awaitBackupOf(last)
				d.awaitRecorded(time.Minute, last)
				l.mustEqual(0, "", last)
			}
		})
	}
}

// life is a rig whose daemons have roles, and reach the store through a profile.
type life struct {
	*rig
	profile  provider.Profile
	endpoint string
	sessions bool // the roles are policies of sessions, not of the bucket
}

func newLife(t *testing.T, server lab.S3Options, p provider.Profile) *life {
	server.PlainHTTP = true
	l := &life{rig: newRig(t, server), profile: p, sessions: server.MinIO}
	if l.endpoint = l.s3.Endpoint; len(p.Replies) > 0 {
		l.endpoint = provider.Start(t, l.s3, p).Endpoint
	}
	if !l.sessions {
		l.giveRoles("backup", "janitor", "restore")
	}
	return l
}

func (l *life) keysOf(role string) (access, secret, token string) {
	if l.sessions {
		return l.s3.SessionUnder(strings.Join(strings.Fields(l.policies()[role]), ""))
	}
	return role, role + role, ""
}

func (l *life) startAs(role string, s settings) *stewardd {
	l.t.Helper()
	access, secret, token := l.keysOf(role)
	d := l.prepare(s)
	l.edit(d, l.s3.Endpoint, l.endpoint)
	l.edit(d, "ca_file: "+l.s3.CA.File+", ", "")
	l.edit(d, l.dir+"/access", l.write(s.name+".access", access, 0o600))
	l.edit(d, l.dir+"/secret", l.write(s.name+".secret", secret, 0o600))
	if token != "" {
		l.edit(d, "s3: {", "s3: {session_token_file: "+l.write(s.name+".token", token, 0o600)+", ")
	}
	d.run()
	return d
}

func (l *life) edit(d *stewardd, old, with string) {
	l.write(d.settings.name+".yaml", strings.Replace(readFile(l.t, d.config), old, with, 1), 0o600)
}

// begin makes the repository with a master's keys, and backups that are old enough to be pruned.
func (l *life) begin() {
	t, cfg := l.t, l.s3.StoreConfig()
	cfg.S3.Endpoint = l.endpoint
	cfg.S3.AccessKeyID, cfg.S3.SecretAccessKey, cfg.S3.SessionToken = l.keysOf("backup")
	r := openRepoAt(t, cfg)
	l.takeOldInto(r, 6*24*time.Hour)
	l.takeOldInto(r, 5*24*time.Hour)
	if err := r.Store().Delete(t.Context(), "repository.json"); !errors.Is(err, store.Denied) {
		t.Fatalf("the server does not apply the policy: a master's deletion returns %v", err)
	}
	// The plan of a single host replaces its state like this.
	const key = "coordination/probe-swap"
	info, err := r.Documents().Write(t.Context(), key, []byte("1"), store.PutOptions{IfAbsent: true})
	if err == nil {
		_, err = r.Documents().Write(t.Context(), key, []byte("2"), store.PutOptions{IfMatch: info.ETag})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func openRepoAt(t *testing.T, cfg store.Config) *repo.Repo {
	t.Helper()
	st, err := store.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	r, err := repotest.TrustingAnybody(repo.Open(t.Context(), st, "main"))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// live goes from an empty bucket through ticks, a takeover, verification and pruning to a restore.
func (l *life) live() {
	const patience = 2 * time.Minute
	t := l.t
	l.begin()
	m1 := l.startAs("backup", settings{name: "m1", schedule: "@every 3s", changes: quick})
	recording(t, patience, m1)
	m1.awaitLog(patience, "backup done")
	m2 := l.startAs("backup", settings{name: "m2", schedule: yearly, changes: quick})
	first := l.put(10)
	for range 2 {
		l.awaitBackupOf(l.put(10))
	}
	m1.noFailures("main")
	m1.Kill()
	l.put(10)
	recording(t, patience, m2)
	last := l.put(10)
	m2.awaitRecorded(patience, last)
	m2.term()
	l.mustHold("", first, last)
	if strings.Contains(m1.log(), "contention") {
		t.Error("the leases do not work")
	}

	const keep = "  retention: {last: 1, hourly: 0, daily: 0, weekly: 0, monthly: 0}"
	before := len(l.catalog("").Backups())
	verifier := l.startAs("restore", settings{name: "verifier", schedule: "never", verify: yearly, identity: true})
	verifier.awaitMetric(patience, "steward_verified_timestamp_seconds", positive, "level=database")
	janitor := l.startAs("janitor", settings{name: "janitor", schedule: "never", prune: "@every 2s", more: keep})
	if l.profile.Unconditional {
		host, _ := os.Hostname()
		janitor.awaitLog(patience, `this host does not prune.*prune: \{host: NAME.*same name on all hosts`)
		janitor.awaitLog(patience, "nothing prunes: the store has no conditional writes")
		if n := len(l.catalog("").Backups()); n < before {
			t.Fatalf("%d of %d backups are left, although no host is named", n, before)
		}
		l.edit(janitor, "prune: {", fmt.Sprintf("prune: {host: %q, ", host))
		janitor.Signal(syscall.SIGHUP)
	}
	janitor.awaitLog(patience, `msg=pruned .* removed=[1-9]`)
	for _, d := range []*stewardd{verifier, janitor} {
		d.noFailures("main")
		d.Kill()
	}
	l.mustEqual(0, "", last)
}

// TestCopyWithoutConditions copies twice, as separate processes would. The second copy begins with a snapshot
// that is too large to be kept for another attempt.
func TestCopyWithoutConditions(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.S3Options{PlainHTTP: true})
	for round := range 2 {
		for i := range 6 * round {
			value := make([]byte, 1<<20)
			rand.Read(value)
			if _, err := r.cli.Put(t.Context(), fmt.Sprint("large", i), string(value)); err != nil {
				t.Fatal(err)
			}
		}
		r.takeOld(0)
		for _, p := range []provider.Profile{provider.B2(), provider.GCS()} {
			cfg := provider.Start(t, r.s3, p).StoreConfig()
			cfg.URL, cfg.S3.PartSize = cfg.URL+"-"+p.Name, 5<<20
			out, err := backup.Copy(t.Context(), backup.CopyOptions{From: r.repo(""), To: openRepoAt(t, cfg)})
			if err != nil || !out.OK || out.Copied != 1 || round > 0 && out.Documents > 0 {
				t.Errorf("%s, copy %d: %+v, %v; want one backup, and no document replaced", p.Name, round+1, out, err)
			}
		}
	}
}
