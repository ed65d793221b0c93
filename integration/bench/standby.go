package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"etcd-steward/backup/standby"
	"etcd-steward/integration/lab"
)

// standbyRig is a master's daemon that records proofs, and the configuration of a standby on XFS.
type standbyRig struct {
	rig
	disk string
}

// standbys measures a restore from a standby, and what its daemon costs while proofs arrive. It needs root.
func (b *bench) standbys() {
	r := &standbyRig{rig: *b.start(), disk: b.TempDir()}
	r.cluster = "standby"
	b.took(exec.Command("sh", "-ec", `truncate -s "$2"M "$0"; mkfs.xfs -q "$0"; mount -o loop "$0" "$1"`,
		filepath.Join(r.dir, "xfs"), r.disk, fmt.Sprint(4*b.mb+1000)))
	defer func() { _ = syscall.Unmount(r.disk, syscall.MNT_DETACH) }()
	b.took(r.backUp())
	master := r.startDaemon(b, "master", `snapshot: {schedule: "0 0 1 1 *"}, changes: {flush: 1s, proof: 20s}, `+
		`endpoints: [`+r.etcd.Endpoint(0)+`]`)
	cli := r.etcd.Client(b)
	awaitUpdate := func(after time.Time) time.Time { // and write meanwhile
		for limit := time.Now().Add(5 * time.Minute); time.Now().Before(limit); {
			// The standby's download shares etcd's disk here, and can make a write time out.
			if _, err := cli.Put(b.Context(), "standby", "1"); err != nil {
				fmt.Fprintln(os.Stderr, "bench: put:", err)
			}
			time.Sleep(50 * time.Millisecond)
			s, _ := standby.ReadStatus(filepath.Join(r.disk, "standby", r.cluster))
			if s.Revision > 0 && s.Updated.After(after) {
				return s.Updated
			}
		}
		b.Fatalf("the standby was not updated")
		return after
	}
	settings := "snapshot: {schedule: never}, standby: {dir: " + r.disk + "/standby}"
	d := r.startDaemon(b, "spare", settings)
	awaitUpdate(time.Time{})
	d.Stop() // it would rest for minutes after the download
	began := time.Now()
	d = r.startDaemon(b, "spare", settings)
	began = awaitUpdate(began)
	used, at := cpuOf(b, d.PID()), began
	for at.Sub(began) < 30*time.Second {
		at = awaitUpdate(at)
	}
	b.limit("stewardd with a standby, 20 writes a second and a proof every 20 s: share of one core", 3, "%",
		[]float64{100 * (cpuOf(b, d.PID()) - used) / at.Sub(began).Seconds()})
	d.Stop()
	master.Stop()
	r.compareRestores(b)
}

func (r *standbyRig) compareRestores(b *bench) {
	restore := func(dir string, more ...string) float64 {
		target := filepath.Join(dir, "restored")
		s, _ := b.took(r.steward(append([]string{
			"restore", "data-dir", "--config", filepath.Join(r.dir, "spare.yaml"), "--data-dir", target,
			"--name", "default", "--single", "--initial-advertise-peer-urls", "http://localhost:2380",
			"--yes",
		}, more...)...))
		if err := os.RemoveAll(target); err != nil {
			b.Fatalf("clean up: %v", err)
		}
		return s
	}
	var cloned, copied, stored []float64
	for range b.rounds {
		cloned = append(cloned, restore(r.disk, "--standby"))
		copied = append(copied, restore(r.dir, "--standby"))
		stored = append(stored, restore(r.dir))
	}
	b.limit(fmt.Sprintf("`restore data-dir` of %d MB from a standby, by reflink on a loop-mounted XFS", b.mb),
		3, "s", cloned)
	b.ratio("the same against a restore from S3 on this machine", 1, "reflink", cloned, "S3", stored)
	b.ratio("a restore from a standby by copy against one from S3 on this machine", 1, "copy", copied, "S3",
		stored)
}

func (r *standbyRig) startDaemon(b *bench, name, settings string) *lab.Process {
	st, path := r.s3.StoreConfig().S3, filepath.Join(r.dir, name+".yaml")
	if err := os.WriteFile(path, fmt.Appendf(nil, `store: %s
s3: {endpoint: %q, ca_file: %s, path_style: true}
encryption: {recipients: [%s], identity_file: %s}
listen: 127.0.0.1:0
clusters:
  - {name: %s, verify: {schedule: never}, prune: {schedule: never}, health: {enabled: false}, %s}
`, r.s3.URL(), st.Endpoint, st.CAFile, r.recipient, r.identity, r.cluster, settings), 0o600); err != nil {
		b.Fatalf("%v", err)
	}
	cmd := exec.Command(filepath.Join(lab.Root(), "bin", "stewardd"), "--config", path)
	cmd.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID="+r.s3.Access, "AWS_SECRET_ACCESS_KEY="+r.s3.Secret,
		"STATE_DIRECTORY="+r.dir, "CACHE_DIRECTORY="+r.dir)
	return lab.Start(b, "stewardd-"+name, cmd)
}
