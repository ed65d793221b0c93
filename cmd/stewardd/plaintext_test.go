package main

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

func hasDatabase(dir string) (found bool) {
	_ = filepath.Walk(dir, func(_ string, info os.FileInfo, err error) error {
		found = found || err == nil && info.Size() > 1<<20
		return nil
	})
	return found
}

// TestNoPlaintextStays ends the daemon while a drill has a decrypted database. SIGABRT is systemd's watchdog.
func TestNoPlaintextStays(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	lab.Fill(t, r.cli, lab.FillOptions{Keys: 2000, ValueSize: 8 << 10, Seed: 1})
	for _, signals := range [][]os.Signal{
		{syscall.SIGQUIT}, {syscall.SIGABRT}, {syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM},
	} {
		name := signals[0].String()
		m1 := r.start(settings{name: "m1" + name, prefix: name, schedule: yearly})
		m1.awaitLog(3*time.Minute, "backup done")
		m1.term()
		d := r.prepare(settings{
			name: name, prefix: name, schedule: "never", identity: true,
			more: `  drill: {schedule: "` + yearly + `"}`,
		})
		d.spawn()
		for began := time.Now(); !hasDatabase(d.spool); time.Sleep(time.Millisecond) {
			if time.Since(began) > 30*time.Second {
				t.Fatalf("no drill: %s", d.log())
			}
		}
		for _, s := range signals {
			if err := d.Signal(s); err != nil {
				t.Fatal(err)
			}
		}
		<-d.Done()
		d.checkSpool()
	}
}
