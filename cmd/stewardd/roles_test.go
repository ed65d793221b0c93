package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/snapshot"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/probe"
)

var policyBlock = regexp.MustCompile("(?ms)^ *```json policy=([a-z]+)\n(.*?)^ *```$")

// policies returns the documented policies by role.
func (r *rig) policies() map[string]string {
	documented := map[string]string{}
	for _, m := range policyBlock.FindAllStringSubmatch(readFile(r.t,
		lab.Path("docs/reference/security.md")), -1) {
		documented[m[1]] = strings.NewReplacer("BUCKET", r.s3.Bucket, "PREFIX", "lab", "CLUSTER",
			"main").Replace(m[2])
	}
	return documented
}

// giveRoles creates accounts that are named like the roles, with exactly the permissions in
// docs/reference/security.md. versitygw cannot keep all of them in one policy.
func (r *rig) giveRoles(roles ...string) {
	r.t.Helper()
	documented := r.policies()
	var all []any
	if owner := r.s3.Principal(r.s3.Access); owner != r.s3.Access { // on Ceph, an object is its writer's
		all = append(all, json.RawMessage(fmt.Sprintf(
			`{"Effect":"Allow","Principal":{"AWS":[%q]},"Action":"s3:GetObject","Resource":"arn:aws:s3:::%s/*"}`,
			owner, r.s3.Bucket)))
	}
	principals := map[string]map[string][]string{} // by statement; roles share equal ones
	for _, role := range roles {
		var doc struct{ Statement []map[string]any }
		if err := json.Unmarshal([]byte(documented[role]), &doc); err != nil || len(doc.Statement) == 0 {
			r.t.Fatalf("policy %s: %v", role, err)
		}
		r.s3.CreateUser(role, role+role)
		for _, s := range doc.Statement {
			delete(s, "Sid")
			text := fmt.Sprint(s)
			if principals[text] == nil {
				principals[text] = map[string][]string{}
				s["Principal"] = principals[text]
				all = append(all, s)
			}
			principals[text]["AWS"] = append(principals[text]["AWS"], r.s3.Principal(role))
		}
	}
	text, err := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": all})
	if err != nil {
		r.t.Fatal(err)
	}
	r.s3.PutBucketPolicy(string(text))
}

// as writes a role's keys and starts a daemon with them.
func (r *rig) as(role string, s settings) *stewardd {
	r.t.Helper()
	sub := *r
	sub.dir = r.t.TempDir()
	sub.write("access", role, 0o600)
	sub.write("secret", role+role, 0o600)
	sub.write("identity", r.identity.String(), 0o600)
	s.name = role
	return sub.start(s)
}

// TestRoles checks the documented least privilege: a master takes backups and reports once which jobs it is
// not allowed to do, a janitor's daemon does its pruning, and a verifier's reads the backups that it cannot
// decrypt.
func TestRoles(t *testing.T) {
	r := newRig(t, lab.S3Options{Accounts: true})
	r.giveRoles("backup", "janitor", "restore")
	// Old enough for retention to remove some.
	for i := range 6 {
		r.takeOld(time.Duration(6-i) * 24 * time.Hour)
	}
	keepOne := "  retention: {last: 1, hourly: 0, daily: 0, weekly: 0, monthly: 0}"
	// Only backups that were decrypted replace others: without a verifier, there is nothing to prune.
	verifier := r.as("restore", settings{schedule: "never", verify: "@every 2s", identity: true})
	verifier.awaitMetric(60*time.Second, "steward_verified_timestamp_seconds", positive, "level=database")
	master := r.as("backup", settings{
		schedule: "@every 2s", prune: "@every 2s", verify: "@every 2s",
		more: keepOne,
	})
	master.awaitMetric(60*time.Second, "steward_repository_backups", func(v float64) bool { return v >= 4 })
	master.awaitMetric(60*time.Second, "steward_job_not_allowed", is(1), "task=verify-bytes")
	master.awaitMetric(60*time.Second, "steward_job_not_allowed", is(1), "task=prune")
	if n := r.oldOnes(); n != 6 {
		t.Errorf("%d of 6 old backups are left by a master without permission to delete", n)
	}
	lab.Eventually(t, 60*time.Second, "the master publishes its findings", func() error {
		all, _, err := r.repo("").Marks().Findings(t.Context())
		if len(all) != 1 || all[0].BackupMaxAge == 0 {
			return errors.Join(fmt.Errorf("%+v", all), err)
		}
		return nil
	})

	janitor := r.as("janitor", settings{schedule: "never", prune: "@every 2s", more: keepOne})
	lab.Eventually(t, 60*time.Second, "the janitor prunes", func() error {
		if n := r.oldOnes(); n > 0 {
			return fmt.Errorf("%d old backups", n)
		}
		return nil
	})

	for _, d := range []*stewardd{master, verifier, janitor} {
		d.noFailures("main")
		d.term()
	}
	if n := strings.Count(master.log(), "do not allow this job"); n != 2 {
		t.Errorf("the master logs denied jobs %d times, want once for each of two jobs", n)
	}
	if n := strings.Count(verifier.log(), "do not allow leases"); n != 1 {
		t.Errorf("the verifier logs %d times that it works without leases, want once", n)
	}
	for _, d := range []*stewardd{verifier, janitor} {
		if strings.Contains(d.log(), "do not allow this job") {
			t.Errorf("%s is not allowed to do its own jobs:\n%s", d.settings.name, d.Tail(4<<10))
		}
	}
}

// TestPruneWithoutIdentity: a master with only a public key begins to prune when the setting is added.
func TestPruneWithoutIdentity(t *testing.T) {
	r, m2 := newRig(t, lab.S3Options{}), repotest.NewHost(t, "m2")
	for i := range 5 {
		r.takeOldInto(r.repo("").Trusting(m2.Policy()), time.Duration(5-i)*24*time.Hour)
	}
	d := r.start(settings{
		name: "m1", schedule: "never", prune: "@every 1s", top: fmt.Sprintf("trust: {hosts: [%q]}", m2.Pin()),
		more: "  retention: {last: 2, hourly: 0, daily: 0, weekly: 0, monthly: 0}",
	})
	d.awaitLog(time.Minute, "kept=5 removed=0")
	r.write("m1.yaml", strings.Replace(readFile(t, d.config), "prune: {", "prune: {without_identity: true, ", 1),
		0o600)
	d.Signal(syscall.SIGHUP)
	d.awaitLog(time.Minute, "kept=2 removed=3")
	if n := r.oldOnes(); n != 2 {
		t.Errorf("%d backups are left, want 2", n)
	}
}

// takeOld takes a backup dated some time ago.
func (r *rig) takeOld(ago time.Duration) { r.takeOldInto(r.repo(""), ago) }

func (r *rig) takeOldInto(to *repo.Repo, ago time.Duration) {
	r.t.Helper()
	_, err := backup.Create(r.t.Context(), backup.CreateOptions{
		Repo: to, Host: "test", Cluster: snapshot.Cluster{Access: probe.Access{
			Endpoints: r.etcd.Endpoints(), TLS: r.etcd.TLSConfig(r.t), Timeout: time.Minute,
		}},
		Spool: snapshot.SpoolOptions{Dir: r.t.TempDir(), Recipients: []age.Recipient{r.identity.Recipient()}},
		Now:   func() time.Time { return time.Now().Add(-ago) },
	})
	if err != nil {
		r.t.Fatal(err)
	}
}

// oldOnes counts the backups of takeOld.
func (r *rig) oldOnes() int {
	n := 0
	for _, e := range r.catalog("").Backups() {
		if time.Since(e.ID.Time()) > 12*time.Hour {
			n++
		}
	}
	return n
}

// awaitBackupOf waits until the newest backup has revision rev.
func (r *rig) awaitBackupOf(rev int64) {
	r.t.Helper()
	lab.Eventually(r.t, time.Minute, fmt.Sprintf("a backup with revision %d", rev), func() error {
		backups := r.catalog("").Backups()
		if n := len(backups); n == 0 || int64(backups[n-1].Revision) < rev {
			return fmt.Errorf("%d backups, none with it", n)
		}
		return nil
	})
}

// TestCompactOnSchedule checks that a daemon beside the masters, with the documented least privilege, makes
// full snapshots from the change log, without etcd, if there are changes, and that they restore the cluster's
// data.
func TestCompactOnSchedule(t *testing.T) {
	r := newRig(t, lab.S3Options{Accounts: true})
	r.giveRoles("backup", "compact")
	master := r.as("backup", settings{schedule: yearly, changes: quick})
	master.awaitReady(30*time.Second, http.StatusOK, "ok")
	first := r.put(50)
	master.awaitRecorded(30*time.Second, first)
	compactor := r.as("compact", settings{schedule: "never", compact: "@every 2s", identity: true})
	r.awaitBackupOf(first)
	second := r.put(50) // a tick may come between them: then that backup has only the first ones
	master.awaitRecorded(30*time.Second, second)
	r.awaitBackupOf(second)
	compactor.awaitLog(30*time.Second, "nothing to compact")
	for _, d := range []*stewardd{master, compactor} {
		d.noFailures("main")
		d.term()
	}
	backups := r.catalog("").Backups()
	if len(backups) < 3 {
		t.Fatalf("%d backups, want one from etcd and two or more from the change log", len(backups))
	}
	for i, e := range backups[1:] {
		if e.Revision <= backups[i].Revision {
			t.Errorf("backup %s of revision %d was made without a change since %s", e.ID,
				e.Revision, backups[i].ID)
		}
		m, err := r.repo("").Manifest(t.Context(), e)
		if err != nil {
			t.Fatal(err)
		}
		if m.MadeFrom == nil || int64(e.Revision) < first {
			t.Errorf("backup %s of revision %d is not from the change log: %+v", e.ID, e.Revision, m.MadeFrom)
		}
		r.mustEqual(0, "", int64(e.Revision))
	}
	if n := strings.Count(compactor.log(), "do not allow leases"); n != 1 {
		t.Errorf("the compactor logs %d times that it works without leases, want once", n)
	}
}
