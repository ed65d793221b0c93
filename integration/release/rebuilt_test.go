package release

import (
	"path/filepath"
	"testing"

	"etcd-steward/integration/lab"
)

// TestRebuilt runs `make release` in two clones of HEAD, the second one with an empty build cache, another
// umask and another time zone. In between, it runs the programs for arm64.
func TestRebuilt(t *testing.T) {
	lab.Soak(t)
	needPrograms(t, "jq", "dpkg-deb", "qemu-aarch64")
	lab.Tool(t, "nfpm")
	s := newShell(t, "MAKEFLAGS=")
	s.run(`git clone -q "$TOP" a; git clone -q a b
		for clone in a b; do install -Dt $clone/bin/tools "$TOP/bin/tools/nfpm"; done
		make -C a release`)
	contains(t, "SHA256SUMS", s.run("cd a/bin/release; sha256sum --check SHA256SUMS"), "amd64.deb",
		"arm64.deb", "x86_64.rpm", "aarch64.rpm", "linux_amd64.tar.gz", "linux_arm64.tar.gz",
		"darwin_amd64.tar.gz", "darwin_arm64.tar.gz", "amd64.cdx.json",
		"arm64.cdx.json")
	t.Run("arm64", func(t *testing.T) { runARM64(t, s.dir+"/a/bin/release") })
	s.run(`umask 077; TZ=Asia/Tokyo GOCACHE="$PWD/go" make -C b release >/dev/null
		diff -r {a,b}/bin/release`)
}

// runARM64 runs the programs of the tarball for arm64 under QEMU. The deb has the same ones.
func runARM64(t *testing.T, release string) {
	s := newShell(t)
	s.run(`tar -xzf "$1"; dpkg-deb -x "$2" deb; diff -r usr/local/bin deb/usr/bin
		for name in steward stewardd; do
			printf '#!/bin/sh\nexec qemu-aarch64 "%s" "$@"\n' "$PWD/usr/local/bin/$name" |
				install -D /dev/stdin emulated/$name
		done`, only(t, release, "*linux_arm64.tar.gz"), only(t, release, "*arm64.deb"))
	for _, archive := range goldenArchives(t) {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			g := unpackGolden(t, archive)
			g.env = append(g.env, "PATH="+s.dir+"/emulated:"+g.run(`printf %s "$PATH"`))
			for _, name := range []string{"steward", "stewardd"} {
				contains(t, "the version of "+name, g.run(`"$1" version`, name), "linux/arm64")
			}
			readGolden(t, g)
		})
	}
}
