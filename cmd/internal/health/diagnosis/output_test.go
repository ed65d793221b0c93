package diagnosis

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"etcd-steward/integration/forge"
	"etcd-steward/internal/host"
)

// A breakage makes the next start of an etcd fail.
type breakage struct {
	name  string
	cause func(*stage)
	// says matches the line of etcd that must be quoted.
	says string
	// id is the row of doctor's table, where etcd's own words suggest another one.
	id string
	// ofData is set for those few that leave no usable data.
	ofData bool
	only   []string
}

func (b breakage) versions() []string {
	if b.only != nil {
		return b.only
	}
	return []string{"3.5", "3.6", "3.7"}
}

func flags(more ...string) func(*stage) { return func(s *stage) { s.flag(more...) } }

func variable(text string) func(*stage) { return func(s *stage) { s.env = append(s.env, text) } }

func script(text string) func(*stage) { return func(s *stage) { s.shell(text) } }

func withTLS(side, text string) func(*stage) {
	return func(s *stage) {
		s.secure(side)
		s.shell(text)
	}
}

func config(text string) func(*stage) {
	return func(s *stage) {
		s.shell(text)
		s.flag("--config-file=" + s.dir + "/etcd.yaml")
	}
}

var breakages = []breakage{
	{name: "removed-flag", cause: flags("--enable-v2=true"), says: "enable-v2", only: []string{"3.6", "3.7"}},
	{name: "misspelt-flag", cause: flags("--snapshot-cont=5"), says: "snapshot-cont"},
	{name: "flag-value", cause: flags("--quota-backend-bytes=8GB"), says: "8GB"},
	{name: "variable-value", cause: variable("ETCD_SNAPSHOT_COUNT=many"), says: "ETCD_SNAPSHOT_COUNT"},
	{name: "variable-and-flag", cause: variable("ETCD_NAME=m1"), says: "ETCD_NAME"},
	{name: "timeouts", cause: flags("--heartbeat-interval=500"), says: "election-timeout"},
	{name: "retention", cause: flags("--auto-compaction-retention=1d"), says: "1d"},
	{name: "cipher", cause: flags("--cipher-suites=TLS_NONE", "--peer-cert-file=x"), says: "TLS_NONE"},
	{name: "token-key", cause: flags("--auth-token=jwt,pub-key=/none,sign-method=RS256"), says: "auth options"},
	{name: "log-file", cause: flags("--log-outputs=/none/etcd.log"), says: "/none/etcd.log"},
	{name: "config-missing", cause: config("true"), says: "etcd.yaml: no such file"},
	{name: "config-syntax", cause: config(`printf 'name: m1\n\tx: y\n' >etcd.yaml`), says: "line 2"},
	{name: "client-port", cause: func(s *stage) { s.take(s.client) }, says: "already in use"},
	{name: "peer-port", cause: func(s *stage) { s.take(s.peer) }, says: "already in use"},
	{name: "listen-address", cause: flags("--listen-peer-urls=http://192.0.2.1:2380"), says: "192.0.2.1"},
	{name: "key-missing", cause: withTLS("peer-", "rm key"), says: "key: no such file"},
	{name: "key-of-another", cause: withTLS("peer-", "cat other-key >key"), says: "does not match"},
	{name: "key-owner", cause: withTLS("peer-", "chown root key; chmod 600 key"), says: "key: permission denied"},
	{name: "ca-missing", cause: withTLS("peer-", "rm ca"), says: "ca: no such file"},
	{name: "certificate-empty", cause: withTLS("", ": >cert"), says: "PEM data"},
	{name: "data-owner", cause: script("chown -R root data"), says: "permission denied"},
	{name: "log-owner", cause: script("chown root data/member/wal/*.wal"), says: "permission denied"},
	{name: "database-mode", cause: script("chmod 400 data/member/snap/db"), says: "permission denied"},
	{
		name: "disk-full", says: "no space left", id: fullDisk,
		cause: func(s *stage) { s.mount("20m", "cat /dev/zero >data/filler 2>/dev/null || true") },
	},
	{
		name: "read-only", says: "read-only file system", id: failingDisk,
		cause: func(s *stage) { s.mount("100m", "mount -o remount,ro data") },
	},
	{
		name: "open-files", says: "too many open files|file descriptor",
		cause: func(s *stage) { s.command = append([]string{"/usr/bin/prlimit", "--nofile=9"}, s.command...) },
	},
	{name: "v2-content", cause: upgradeWithV2, says: "v2store", only: []string{"3.6"}},

	{name: "downgraded", cause: downgrade, says: "version|downgrade", ofData: true, only: []string{"3.5"}},
	{
		name: "database-header", says: "invalid database", ofData: true,
		cause: script("dd if=/dev/zero of=data/member/snap/db bs=4096 count=2 conv=notrunc"),
	},
}

func upgradeWithV2(s *stage) {
	s.flag("--enable-v2=true", "--snapshot-count=1")
	s.fill("3.5", func() {
		for range 3 {
			s.send(http.MethodPut, "/v2/keys/leader?value=m1", "")
		}
	})
	s.flags = s.flags[:len(s.flags)-2]
	s.use(s.version)
}

func downgrade(s *stage) {
	s.fill("3.7", func() { time.Sleep(5 * time.Second) }) // until it has noted its version
	s.use(s.version)
}

func endOf(t *testing.T, output string) *host.Cause {
	return textsOf(linesOf(t.Context(), strings.NewReader(output)), time.Time{}).End(t.Context(), true)
}

func (b breakage) check(t *testing.T, output string) {
	got := endOf(t, output)
	isRightRow := (got.Kind == host.OfData) == b.ofData && got.Kind != host.OfUnknown &&
		got.ID == cmp.Or(b.id, got.ID)
	if !isRightRow || !regexp.MustCompile(b.says).MatchString(got.Output) {
		t.Errorf("got %+v, want %q (about the data: %t) from:\n%s", got, b.says, b.ofData, output)
	}
}

// eachRecording calls f for each breakage, with the output of each version of etcd.
func eachRecording(t *testing.T, f func(t *testing.T, b breakage, output string)) {
	files := forge.Must(txtar.ParseFile(recordings)).Files
	for _, b := range breakages {
		for _, version := range b.versions() {
			t.Run(b.name+"/"+version, func(t *testing.T) {
				i := slices.IndexFunc(files, func(f txtar.File) bool { return f.Name == b.name+"/"+version })
				if i < 0 {
					t.Fatal("not recorded: see TestRecordOutputs")
				}
				f(t, b, string(files[i].Data))
			})
		}
	}
}

func TestOutputs(t *testing.T) {
	eachRecording(t, func(t *testing.T, b breakage, output string) { b.check(t, output) })
}

func TestEnd(t *testing.T) {
	const (
		forged  = `{"level":"warn","msg":"apply request took too long","request":"key:\"tocommit(9) is out of range [lastIndex(1)]\""}`
		stopped = `{"level":"info","msg":"received signal; shutting down","signal":"terminated"}`
		killed  = "etcd.service: Main process exited, code=killed, status=9/KILL"
		failed  = "etcd.service: Failed with result 'signal'."
		noFile  = "etcd.service: Failed at step EXEC spawning /usr/bin/etcd: No such file or directory"
	)
	for name, c := range map[string]struct {
		output    Output
		hasFailed bool
		kind      host.CauseKind
		quotes    string
	}{
		"stopped in order":  {Output{stopped}, false, "", ""},
		"a client's text":   {Output{forged, killed, failed}, true, host.OfUnknown, killed},
		"nothing":           {nil, true, host.OfUnknown, ""},
		"a wrapper's error": {Output{"start.sh: line 3: vault: not found", failed}, true, host.OfUnknown, "vault"},
		"no program":        {Output{noFile, failed}, true, host.OfSurroundings, "/usr/bin/etcd"},
		"an unknown error": {
			Output{`{"level":"fatal","msg":"new","error":"odd\u001b[2J"}`}, false, host.OfUnknown, "new: odd",
		},
	} {
		got := c.output.End(t.Context(), c.hasFailed)
		if got == nil {
			got = new(host.Cause)
		}
		if got.Kind != c.kind || !strings.Contains(got.Output, c.quotes) || strings.Contains(got.Output, "\x1b") {
			t.Errorf("%s: got %+v, want %q with %q", name, got, c.kind, c.quotes)
		}
	}
}

func TestOnlyTheLatestStart(t *testing.T) {
	const running = `{"level":"info","msg":"Running: ","args":["etcd"]}`
	appended := Output{running, "panic: tocommit(9) is out of range [lastIndex(1)]", running, `{"level":"info","msg":"x"}`}
	got := fromLastStart(appended).End(t.Context(), false)
	if got != nil {
		t.Errorf("got %+v", got)
	}
}
