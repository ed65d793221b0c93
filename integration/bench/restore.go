package main

import (
	"os/exec"
	"path/filepath"

	"etcd-steward/integration/lab"
)

// restores compares `steward restore data-dir` from S3 with `etcdutl snapshot restore` of a local,
// uncompressed file, and with the usual way back: download, unzstd, etcdutl.
func (b *bench) restores() {
	r := b.start()
	plain, packed := filepath.Join(r.dir, "local.db"), filepath.Join(r.dir, "local.db.zst")
	object := r.s3.Endpoint + "/" + r.s3.Bucket + "/usual/restore.db.zst"
	b.took(exec.Command(lab.Tool(b, "etcdctl"), "--endpoints", r.etcd.Endpoint(0), "snapshot", "save", plain),
		exec.Command("zstd", "-q", "-f", "-T0", plain, "-o", packed), r.curl("-T", packed, object),
		r.steward("backup", "create", "--endpoints", r.etcd.Endpoint(0), "--recipient", r.recipient))
	target := filepath.Join(r.dir, "restored")
	etcdutl := func(file string) *exec.Cmd { return b.etcdutlRestore(file, target) }
	var ours, local, usual []float64
	for range b.rounds {
		run := func(cmds ...*exec.Cmd) float64 {
			s, _ := b.took(cmds...)
			b.remove(target)
			return s
		}
		s := run(etcdutl(plain))
		local = append(local, s)
		s = run(r.restore(target))
		ours = append(ours, s)
		fetched := filepath.Join(r.dir, "fetched.db")
		s = run(r.curl("-o", fetched+".zst", object),
			exec.Command("zstd", "-q", "-f", "-d", fetched+".zst", "-o", fetched), etcdutl(fetched))
		usual = append(usual, s)
	}
	b.ratio(
		"`restore data-dir` from S3, encrypted, "+
			"against `etcdutl snapshot restore` of a local uncompressed file",
		1.3, "steward", ours, "etcdutl", local)
	b.ratio("`restore data-dir` against download, `zstd -d`, `etcdutl snapshot restore`", 0.65, "steward",
		ours, "usual", usual)
}

func (b *bench) etcdutlRestore(file, target string) *exec.Cmd {
	return exec.Command(lab.Tool(b, "etcdutl"), "snapshot", "restore", file, "--data-dir", target,
		"--bump-revision", "1000000000", "--mark-compacted")
}
