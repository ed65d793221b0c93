package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/integration/lab"
)

func (w *webhook) pings() int { return strings.Count(w.text(), "GET ") }

func (w *webhook) awaitMore(t *testing.T, n int) {
	t.Helper()
	want := w.pings() + n
	lab.Eventually(t, 40*time.Second, "further pings", func() error {
		if got := w.pings(); got < want {
			return fmt.Errorf("got %d, want %d", got, want)
		}
		return nil
	})
}

// expectSilence waits for three intervals of a daemon whose notify.after is a second.
func (w *webhook) expectSilence(t *testing.T) {
	t.Helper()
	time.Sleep(time.Second) // one may be on its way
	before := w.pings()
	if time.Sleep(6 * time.Second); w.pings() != before {
		t.Errorf("%d further pings", w.pings()-before)
	}
}

// TestPingsFollowTheBackups has an idle cluster with three daemons, of which one keeps no change log. Their
// keys lose all rights during a pause, and get them back.
func TestPingsFollowTheBackups(t *testing.T) {
	r := newRig(t, lab.S3Options{Accounts: true})
	r.s3.CreateUser("master", "master-secret")
	r.write("access", "master", 0o600)
	r.write("secret", "master-secret", 0o600)
	allow := func(action string) {
		r.s3.PutBucketPolicy(fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow",`+
			`"Principal":{"AWS":[%q]},"Action":%q,"Resource":["arn:aws:s3:::%s","arn:aws:s3:::%[3]s/*"]}]}`,
			r.s3.Principal("master"), action, r.s3.Bucket))
	}
	allow("s3:*")
	var switches []*webhook
	for i, changes := range []string{"flush: 1s", "flush: 1s", ""} {
		hook, name := newWebhook(t), fmt.Sprint("m", i)
		r.start(settings{
			name: name, schedule: yearly, changes: changes, top: "notify: {after: 1s}",
			more: "  ping: {url_file: " + r.write("ping-"+name, hook.URL, 0o600) + "}",
		})
		hook.awaitMore(t, 2)
		switches = append(switches, hook)
	}
	pause := coord.Pause{Host: "m9", At: time.Now(), Until: time.Now().Add(time.Hour)}
	if err := r.repo("").Marks().PutPause(t.Context(), pause); err != nil {
		t.Fatal(err)
	}
	for _, hook := range switches {
		hook.awaitMore(t, 2)
	}
	allow("s3:GetBucketVersioning")
	for _, hook := range switches {
		hook.expectSilence(t)
	}
	allow("s3:*")
	for _, hook := range switches {
		hook.awaitMore(t, 1)
	}
}
