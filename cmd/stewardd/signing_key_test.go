package main

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

func TestWarnsOfNewSigningKey(t *testing.T) {
	const warning = "new signing key for a repository that has backups"
	r := newRig(t, lab.S3Options{})
	first := r.start(settings{name: "first", schedule: yearly})
	first.awaitLog(time.Minute, "backup done")
	if strings.Contains(first.log(), warning) {
		t.Errorf("a warning about an empty repository:\n%s", first.log())
	}
	r.start(settings{name: "without-state", schedule: yearly}).awaitLog(time.Minute, warning)
}
