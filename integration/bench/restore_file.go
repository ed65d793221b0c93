package main

import (
	"os/exec"
	"path/filepath"

	"etcd-steward/integration/lab"
)

// fileRestores compares `restore data-dir --from-file` of a compressed snapshot with its decompressor,
// followed by etcdutl.
func (b *bench) fileRestores() {
	r := b.start()
	plain, target := filepath.Join(r.dir, "local.db"), filepath.Join(r.dir, "restored")
	b.took(exec.Command(lab.Tool(b, "etcdctl"), "--endpoints", r.etcd.Endpoint(0), "snapshot", "save", plain))
	var anon []float64
	for _, c := range []struct{ program, packed string }{{"gzip", plain + ".gz"}, {"zstd", plain + ".zst"}} {
		b.took(exec.Command(c.program, "-q", "-k", "-1", plain))
		var ours, usual []float64
		for range b.rounds {
			b.remove(plain)
			s, mb := b.took(r.restore(target, "--from-file", c.packed, "--spool-dir", r.dir))
			ours, anon = append(ours, s), append(anon, mb)
			b.remove(target)
			s, _ = b.took(exec.Command(c.program, "-q", "-k", "-d", c.packed),
				exec.Command(lab.Tool(b, "etcdutl"), "snapshot", "restore", plain, "--data-dir", target,
					"--bump-revision", "1000000000", "--mark-compacted"))
			usual = append(usual, s)
			b.remove(target)
		}
		b.remove(c.packed)
		b.ratio("`restore data-dir --from-file` against `"+c.program+" -d`, `etcdutl snapshot restore`", 1,
			"steward", ours, "usual", usual)
	}
	b.limit("`restore data-dir --from-file`, anonymous memory", 150, "MB", anon)
}
