package certfile

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/membership/pki"
)

const etcdUser = 4242

func ok(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func refused(t *testing.T, err error, want string) {
	t.Helper()
	if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), want) ||
		fail.AdviceOf(err).IsZero() {
		t.Fatalf("got %v, want a refusal with %q and a hint", err, want)
	}
}

// rig is a machine in a directory, with a CA and the server pair of its etcd.
type rig struct {
	*host.Machine
	ca   *pki.Authority
	pair Pair
}

// machineWith takes names and texts of files in turn.
func machineWith(t *testing.T, files ...string) *host.Machine {
	root := t.TempDir()
	ok(t, os.Chmod(root, 0o755))
	files = append(files, "/etc/hostname", "node1\n", "/etc/passwd", "etcd:x:4242:4242::/:\n",
		"/etc/group", "etcd:x:4242:\nssl-cert:x:77:etcd\n")
	for i := 0; i < len(files); i += 2 {
		fixture.Put(t, root, files[i], files[i+1])
	}
	return host.Detect(root)
}

const etcdUnit = "/etc/systemd/system/etcd.service"

func unitWith(flags string) string {
	return "[Service]\nUser=etcd\nExecStart=/usr/local/bin/etcd --name m1 --data-dir /var/lib/etcd " +
		"--initial-cluster m1=http://127.0.0.1:2380 " + flags + "\n"
}

func newRig(t *testing.T, cert, key, flags string) *rig {
	lab.NeedRoot(t)
	m := machineWith(t, etcdUnit, unitWith("--cert-file "+cert+" --key-file "+key+" "+flags))
	pair := must(Find(m, &m.Etcds[0], noDaemon)).Pairs[0]
	return &rig{m, must(pki.NewAuthority("ca", "", time.Now(), 0)), pair}
}

func usualRig(t *testing.T) *rig {
	r := newRig(t, "/etc/etcd/pki/server.crt", "/etc/etcd/pki/server.key", "")
	r.renew(t, "first")
	return r
}

func (r *rig) sign(tag string) []*x509.Certificate {
	return must(r.ca.Sign(must(Request(r.Machine, nil, r.pair, []string{"127.0.0.1"}, tag)), time.Now(), 0))
}

func (r *rig) renew(t *testing.T, tag string) *x509.Certificate {
	t.Helper()
	chain := r.sign(tag)
	ok(t, Install(t.Context(), r.Machine, r.pair, chain, tag))
	return chain[0]
}

// loaded returns the certificate that etcd would load, or nil if both files are missing.
func (r *rig) loaded(t *testing.T) *x509.Certificate {
	t.Helper()
	if !r.Tree().Exists(r.pair.Cert) && !r.Tree().Exists(r.pair.Key) {
		return nil
	}
	pair, err := tls.LoadX509KeyPair(r.Root+r.pair.Cert, r.Root+r.pair.Key)
	ok(t, err)
	return pair.Leaf
}

func wantAccess(t *testing.T, file string, uid, gid uint32, mode fs.FileMode) {
	t.Helper()
	st := must(os.Lstat(file))
	if sys := st.Sys().(*syscall.Stat_t); sys.Uid != uid || sys.Gid != gid || st.Mode() != mode {
		t.Fatalf("%s: %d:%d %v, want %d:%d %v", file, sys.Uid, sys.Gid, st.Mode(), uid, gid, mode)
	}
}

func TestAccessIsKeptAndTested(t *testing.T) {
	r := usualRig(t)
	key := r.Path(r.pair.Key)
	wantAccess(t, key, etcdUser, etcdUser, 0o600)
	ok(t, os.Chown(key, 0, 77), os.Chmod(key, 0o640)) // a supplementary group
	const label = "system_u:object_r:cert_t:s0\x00"
	labeled := unix.Setxattr(key, selinuxLabel, []byte(label), 0) == nil
	good := r.renew(t, "group")
	wantAccess(t, key, 0, 77, 0o640)
	got := make([]byte, len(label))
	if _, err := unix.Getxattr(key, selinuxLabel, got); labeled && string(got) != label {
		t.Errorf("label %q, %v", got, err)
	}
	t.Logf("the file system has labels: %v", labeled)
	for _, closed := range []string{key, r.Path("/etc/etcd")} {
		ok(t, os.Chmod(closed, 0o700))
		refused(t, Install(t.Context(), r.Machine, r.pair, r.sign("x"), "x"), "permission denied")
		ok(t, os.Chmod(closed, 0o755))
	}
	refused(t, Install(t.Context(), r.Machine, r.pair, r.sign("y"), "x"), "does not match")
	refused(t, Install(t.Context(), r.Machine, r.pair, r.sign("y"), "z"), "no key is staged")
	ok(t, Revert(r.Machine, r.pair, "x"), Revert(r.Machine, r.pair, "never"))
	if !r.loaded(t).Equal(good) {
		t.Error("a refused installation changed the pair")
	}
}

func TestLinksStay(t *testing.T) {
	r := usualRig(t)
	cert, key := r.Path(r.pair.Cert), r.Path(r.pair.Key)
	ok(t, os.Link(cert, cert+".hard"), os.Link(key, key+".hard"), os.Rename(cert, cert+".real"),
		os.Symlink("server.crt.real", cert))
	old, next := r.loaded(t), r.renew(t, "second")
	if !r.loaded(t).Equal(next) || must(os.Readlink(cert)) != "server.crt.real" ||
		!must(tls.LoadX509KeyPair(cert+".hard", key+".hard")).Leaf.Equal(old) {
		t.Error("a link was changed")
	}
}

func TestSharedKeyStays(t *testing.T) {
	for flags, stays := range map[string]bool{
		"--peer-key-file /pki/key --peer-cert-file /pki/peer":   true,
		"--peer-key-file /pki/key --peer-cert-file /pki/server": false,
	} {
		r := newRig(t, "/pki/server", "/pki/key", flags)
		r.renew(t, "first")
		sec1 := lab.NewCA(t).KeyPEM(t)
		ok(t, os.WriteFile(r.Path(r.pair.Key), []byte(sec1), 0o600))
		if !r.renew(t, "second").Equal(r.loaded(t)) ||
			(string(must(r.Tree().Read(r.pair.Key))) == sec1) != stays {
			t.Errorf("%s: want that the key stays: %v", flags, stays)
		}
	}
}

// The owner of the directory tries to make root read, write or remove other files.
func TestHostileDirectory(t *testing.T) {
	link := func(target string) func(string) error {
		return func(at string) error {
			return errors.Join(os.Symlink(target, at), os.Lchown(at, etcdUser, etcdUser))
		}
	}
	owned := func(at string) error { return errors.Join(os.Mkdir(at, 0o700), os.Chown(at, etcdUser, 0)) }
	for _, c := range []struct {
		name string
		put  func(at string) error
		want string
	}{
		{"server.key", link("../../../secret/key"), "secret/key"},
		{"server.key", link("../../../x.steward-swap/live/key"), "another pair"},
		{"server.key", func(at string) error { return unix.Mkfifo(at, 0o600) }, "not a regular file"},
		{".steward-second", link("../../../secret"), ".steward-second"},
		{".steward-second", owned, ".steward-second"},
		{".server.crt.steward-swap", link("../../../secret"), "steward-swap"},
		{".server.crt.steward-swap", owned, "steward-swap"},
		{".server.crt.steward-swap", func(at string) error {
			return os.Rename(filepath.Dir(at)+"/.steward-first", at)
		}, "did not create"},
	} {
		r := usualRig(t)
		chain, at := r.sign("second"), r.Path("/etc/etcd/pki/"+c.name)
		fixture.Put(t, r.Root, "secret/key", "secret")
		ok(t, os.Chown(filepath.Dir(at), etcdUser, etcdUser), os.RemoveAll(at), c.put(at))
		err := Install(t.Context(), r.Machine, r.pair, chain, "second")
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "/proc/") {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
		if len(r.Tree().List("/secret")) != 1 || string(must(r.Tree().Read("/secret/key"))) != "secret" {
			t.Errorf("%s: another directory was changed", c.name)
		}
	}
}

func TestBundles(t *testing.T) {
	r := usualRig(t)
	const file = "/etc/new/dir/ca.crt"
	both := []*x509.Certificate{r.ca.Cert, must(r.ca.Renew(time.Now(), 0)).Cert}
	ok(t, RevertBundle(r.Machine, file, "a"), WriteBundle(r.Machine, file, both[:1], "a"),
		WriteBundle(r.Machine, file, both[1:], "b"), WriteBundle(r.Machine, file, both, "b"))
	before := must(r.Tree().Stat(file))
	ok(t, WriteBundle(r.Machine, file, both, "b"))
	if !os.SameFile(before, must(r.Tree().Stat(file))) || len(must(ReadBundle(r.Machine, file))) != 2 {
		t.Error("an equal bundle was written again")
	}
	ok(t, RevertBundle(r.Machine, file, "b"))
	if got := must(ReadBundle(r.Machine, file)); len(got) != 1 || !got[0].Equal(both[0]) {
		t.Error("the first bundle was not restored")
	}
	ok(t, RevertBundle(r.Machine, file, "a"), RevertBundle(r.Machine, file, "b"))
	if _, err := ReadBundle(r.Machine, file); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want a missing file", err)
	}
}
