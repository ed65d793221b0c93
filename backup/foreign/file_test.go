package foreign

import (
	"bytes"
	"compress/zlib"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A rig makes files with stock programs, from a real snapshot ($S) and a real data directory ($D).
type rig struct {
	env      []string
	snapshot []byte
	identity *age.X25519Identity
}

func newRig(t *testing.T) *rig {
	lab.NeedPrograms(t, "tar", "gzip", "xz", "bzip2", "zip", "zstd", "pzstd")
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	lab.Fill(t, c.Client(t), lab.FillOptions{Keys: 100, ValueSize: 1 << 10})
	s, etcdctl := filepath.Join(t.TempDir(), "s.db"), lab.Tool(t, "etcdctl")
	r := &rig{identity: must(age.GenerateX25519Identity())}
	r.env = append(os.Environ(), "S="+s, "D="+c.DataDir(0), "ETCDUTL="+lab.Tool(t, "etcdutl"),
		"AGE="+lab.Tool(t, "age")+" -r "+r.identity.Recipient().String())
	// A write between two snapshots changes which of bbolt's meta pages comes next.
	r.make(t, "e() { "+etcdctl+" --endpoints "+c.Endpoint(0)+` "$@"; }; e snapshot save $S; e put a b; e snapshot save $S.2`)
	c.Stop(0)
	r.make(t, "fallocate -d $D/member/wal/*.wal; truncate -s 1M $D/member/wal/*.wal; rm -f $D/member/wal/*.tmp")
	r.snapshot = must(os.ReadFile(s))
	z := zlib.NewWriter(must(os.Create(s + ".zlib"))) // as Gardener does
	must(z.Write(r.snapshot))
	must(0, z.Close())
	return r
}

// make runs a script in a new directory, and returns the path of "f" there.
func (r *rig) make(t *testing.T, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = t.TempDir(), r.env
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return filepath.Join(cmd.Dir, "f")
}

// open also checks that the input stays unchanged, and that nothing is left behind.
func (r *rig) open(t *testing.T, name string, accept Accept) (*File, error) {
	input, _ := SplitEntry(name)
	before, _ := os.ReadFile(input)
	o := Options{Scratch: t.TempDir()}
	o.Identities = func() ([]age.Identity, error) { return []age.Identity{r.identity}, nil }
	f, err := Open(t.Context(), name, o)
	t.Cleanup(func() {
		f.Close()
		after, _ := os.ReadFile(input)
		if left := must(os.ReadDir(o.Scratch)); len(left) > 0 || !bytes.Equal(before, after) {
			t.Errorf("%s has changed, or has left %v", name, left)
		}
	})
	if err == nil {
		err = f.Seal(t.Context(), accept)
	}
	return f, err
}

func TestFiles(t *testing.T) {
	r := newRig(t)
	t.Run("snapshots", r.testSnapshots)
	t.Run("data directories", r.testDirectories)
	t.Run("refusals", r.testRefusals)
	t.Run("hashes", r.testHashes)
	t.Run("zip directory", r.testZipDirectory)
	t.Run("later xz blocks", r.testLaterBlocks)
	t.Run("own decoders", func(t *testing.T) {
		name := r.make(t, "xz -0 <$S | bzip2 >f")
		t.Setenv("PATH", "")
		if f, err := r.open(t, name, AcceptHashed); err != nil || f.Format() != "bzip2, xz, database" {
			t.Error(f, err)
		}
	})
}

const (
	logLine = `echo '{"level":"info","msg":"saved, in 12µs"}'`
	delta   = `echo '[{"etcdEvent":{"kv":{"key":"YQ=="}},"time":"2026-01-02T03:04:05Z"}]' | gzip`
	flip    = `printf XXXX | dd of=f bs=1 conv=notrunc seek=`
)

func (r *rig) testSnapshots(t *testing.T) {
	for _, c := range []struct{ script, entry, format string }{
		{"cp $S f", "", ""},
		{"gzip -c $S >f", "", "gzip"},
		{"(head -c 9000 $S | gzip; tail -c +9001 $S | gzip; head -c 700 /dev/zero) >f", "", "gzip"},
		{"zstd -c $S >f", "", "zstd"},
		{"pzstd -c $S >f", "", "zstd"},
		{"xz -c $S >f", "", "xz"},
		{"bzip2 -c $S >f", "", "bzip2"},
		{"cp $S.zlib f", "", "zlib"},
		{"zip - $S >f", "", "zip"},
		{"cat $S | zip | $AGE >f", "", "age, zip"},
		{"zstd -c $S | $AGE -a >f", "", "armor, age, zstd"},
		{"cp $S a; echo key >ca.key; : >empty; tar czf f ca.key a empty", "", "gzip, tar"},
		{"cp $S a; tar --format=v7 -cf f a", "", "tar"},
		{"xz -0 <$S >a; seq 99999 | xz -0 >log; tar c log a | zstd >f", "", "zstd, tar, xz"},
		{"cp $S.2 a; tar cf f a; cp $S a; tar rf f a", "", "tar"},
		{"cp $S a; ln -s $S.2 link; tar -Pcf f --transform 's,^a,../../a,' a link", "", "tar"},
		{"cp $S a; tar cf f a -C $D member", "#./a", "tar"},
		{"cp $S a; cp $S.2 b; zip z.zip b a; tar cf f b z.zip", "#z.zip/a", "tar, zip"},
		{"mkdir f; cp $S f/a; echo x >pod.yaml; tar czf f/pods.tar.gz pod.yaml; ln -s $S.2 f/link", "", ""},
		{"mkdir f; gzip <$S >f/Full; " + delta + " >f/Incr", "", "gzip"},
		{"(cat $S; " + logLine + ") >f", "", ""},
		{"(cat $S; yes | head -c 992) >f", "", ""},
		{"(" + logLine + "; cat $S; seq 2000) | gzip >f", "", "gzip, log lines"},
		{"(" + logLine + "; gzip <$S; " + logLine + ") >f", "", "log lines, gzip"},
	} {
		f, err := r.open(t, r.make(t, c.script)+c.entry, AcceptHashed)
		if err != nil {
			t.Errorf("%s: %v", c.script, err)
			continue
		}
		if f.Format() != strings.TrimPrefix(c.format+", database", ", ") || f.Origin() != "unauthenticated" ||
			!bytes.Equal(must(os.ReadFile(f.DB)), r.snapshot) || len(f.Warnings) != strings.Count(c.script, "Incr") {
			t.Errorf("%s: got %s, %d bytes, warnings %q", c.script, f, f.Size, f.Warnings)
		}
		moved := filepath.Join(t.TempDir(), "db")
		must(0, f.MoveTo(t.Context(), moved, func(int64) {}))
		if !bytes.Equal(must(os.ReadFile(moved)), r.snapshot[:len(r.snapshot)-trailerSize]) {
			t.Errorf("%s: the moved database differs", c.script)
		}
	}
}

func (r *rig) testDirectories(t *testing.T) {
	want := must(os.ReadFile(r.make(t, "cp $D/member/wal/*.wal f")))
	for script, entry := range map[string]string{
		"cp -r $D f; cp $S f/old.db":                                            "",
		"mkdir -p f/var/lib; cp -r $D f/var/lib/etcd":                           "",
		"tar czf f $D":                                                          "",
		"tar cSf f -C $D/member wal snap":                                       "",
		"tar --format=posix -cSf f -C $D .":                                     "",
		"cp -r $D d; cp $S d/member/snap/db.tmp.123; zip -r - d >f":             "",
		"cp -r $D d; mv d/member/wal log; tar cf f d log":                       "",
		"cp -r $D a; cp -r $D b; truncate -s 9 a/member/wal/*; tar cf f a b $S": "#b",
		"tar cf f $S -C $D/member .":                                            "#.",
	} {
		f, err := r.open(t, r.make(t, script)+entry, AcceptCopied)
		if err != nil {
			t.Errorf("%s: %v", script, err)
			continue
		}
		logs := must(filepath.Glob(f.WAL + "/*.wal"))
		if len(logs) != 1 || !bytes.Equal(must(os.ReadFile(logs[0])), want) || f.Hashed {
			t.Errorf("%s: got %s with the log %q", script, f, logs)
		}
	}
}

func (r *rig) testRefusals(t *testing.T) {
	v2 := "tar xf " + lab.Path("restore/survivor/testdata/etcd-2.3.tar.gz")
	for _, c := range []struct {
		script, entry string
		code          fail.Code
		says          string
	}{
		{":", "", fail.Failed, "no such file"},
		{"ln -s /dev/null f", "", fail.Failed, "not a regular file"},
		{": | gzip >f", "", fail.Wanting, "empty"},
		{"seq 99 >f", "", fail.Failed, "not an etcd database"},
		{"ln -s $S link; tar cf f link", "", fail.Failed, "not an etcd database"},
		{"ln -s $S link; zip -y z.zip link; mv z.zip f", "", fail.Failed, "not an etcd database"},
		{delta + " >f", "", fail.Wanting, "Gardener"},
		{v2 + "; gzip -c member/snap/*18.snap >f", "", fail.Wanting, "only v2 data"},
		{"zip -P secret - $S >f", "", fail.Failed, "password"},
		{"cp $S a; tar cf f a -C $D member", "", fail.Usage, "f#member"},
		{"cp $S a; tar cf f a", "#b", fail.Usage, `no database found at "b"`},
		{"mkdir f; cp $S f/old; gzip <$S | head -c 999 >f/new", "", fail.Usage, "2 candidates"},
		{"head -c 50000 $S >f", "", fail.Wanting, "damaged"},
		{"gzip <$S | head -c -4 >f", "", fail.Wanting, "gzip: unexpected EOF"},
		{"xz -0 <$S | head -c -40 >f", "", fail.Wanting, "xz"},
		{"tar c $S | head -c 99999 >f", "", fail.Wanting, "unexpected EOF"},
		{"tar czf f $D; " + flip + "$(($(wc -c <f) - 8))", "", fail.Wanting, "checksum"},
		{"cp $S f; " + flip + "50000", "", fail.Wanting, "damaged"},
		{"cp $S f; " + flip + "3000; seq 999 >>f; " + logLine + " >>f", "", fail.Wanting, "damaged"},
		{`sed 's/$/\r/' $S >f`, "", fail.Wanting, "damaged"},
		{"cp $S f; for i in $(seq 9); do gzip -1 f; mv f.gz f; done", "", fail.Usage, "more than 8 layers"},
		{"cat $S | zstd --long=28 >f", "", fail.Usage, "128 MiB"},
		{"xz -T1 --lzma2=dict=192M,mf=hc3 <$S >f", "", fail.Usage, "128 MiB"},
	} {
		_, err := r.open(t, r.make(t, c.script)+c.entry, AcceptReopened)
		if fail.ExitCode(err) != c.code || !strings.Contains(err.Error(), c.says) ||
			fail.AdviceOf(err).IsZero() ||
			strings.Contains(err.Error(), "steward-scratch") {
			t.Errorf("%s: exit %d, %v; want %d, %q and a hint", c.script, fail.ExitCode(err), err, c.code, c.says)
		}
	}
}

// testLaterBlocks checks the window of every stream and block, with the program xz and without.
func (r *rig) testLaterBlocks(t *testing.T) {
	const first = "(head -c 9000 $S | xz -0 -C sha256 --block-size=999; head -c 8 /dev/zero; tail -c +9001 $S | "
	good := r.make(t, first+"xz -0 -C none --block-size=20000) >f")
	large := r.make(t, first+"xz -T1 --lzma2=dict=192M,mf=hc3) >f")
	for _, path := range []string{os.Getenv("PATH"), ""} {
		t.Setenv("PATH", path)
		if _, err := r.open(t, good, AcceptHashed); err != nil {
			t.Errorf("PATH=%s: %v", path, err)
		}
		_, err := r.open(t, large, AcceptHashed)
		if fail.ExitCode(err) != fail.Usage || !strings.Contains(err.Error(), "128 MiB") {
			t.Errorf("PATH=%s: got %v, want the limit", path, err)
		}
	}
}

// testZipDirectory has a million entries in a directory that states one. They must not all be loaded.
func (r *rig) testZipDirectory(t *testing.T) {
	one := must(os.ReadFile(r.make(t, ": >a; zip -X - a >f")))
	begin, end := bytes.Index(one, []byte("PK\x01\x02")), bytes.Index(one, []byte("PK\x05\x06"))
	many := slices.Concat(one[:begin], bytes.Repeat(one[begin:end], 1<<20+1), one[end:])
	binary.LittleEndian.PutUint32(many[len(many)-10:], uint32(len(many)-len(one)+end-begin))
	name := filepath.Join(t.TempDir(), "f")
	must(0, os.WriteFile(name, many, 0o600))
	f := must(os.Open(name))
	defer f.Close()
	if _, err := readZipDirectory(f); err == nil || !strings.Contains(err.Error(), "more than 100000 files") {
		t.Errorf("got %v, want the limit", err)
	}
}

func (r *rig) testHashes(t *testing.T) {
	for script, needs := range map[string]Accept{
		"cp $D/member/snap/db f":                                      AcceptCopied,
		"(head -c -32 $S; " + logLine + ") | gzip >f":                 AcceptCopied,
		"cp $S f; $ETCDUTL hashkv f":                                  AcceptReopened,
		"cp $S.2 a; $ETCDUTL hashkv a; $ETCDUTL hashkv a; gzip <a >f": AcceptReopened,
	} {
		name := r.make(t, script)
		_, err := r.open(t, name, needs-1)
		if !strings.Contains(fail.AdviceOf(err).String(), "--skip-hash-check") ||
			strings.Contains(script, "hashkv") != strings.Contains(err.Error(), "hashkv") {
			t.Errorf("%s: got %v", script, err)
		}
		f, err := r.open(t, name, needs)
		if err != nil || f.Hashed || len(f.Warnings) != 1 {
			t.Fatalf("%s, accepted: %v, %v", script, f, err)
		}
		r.make(t, "$ETCDUTL snapshot restore "+f.DB)
	}
}

// TestStalledStream: a pipe whose writer hangs does not keep a command from ending.
func TestStalledStream(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	defer w.Close()
	go func() {
		w.Write([]byte("a line\n"))
		cancel()
	}()
	_, err := Read(ctx, "-", Stream{Open: func() (io.ReadCloser, error) { return r, nil }}, Options{})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
