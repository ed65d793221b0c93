package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/sys/unix"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/manual"
)

// commands are the scripts' commands in addition to testscript's own.
var commands = map[string]func(ts *testscript.TestScript, neg bool, args []string){
	"exits":     cmdExits,
	"field":     cmdField,
	"shows":     cmdShows,
	"equal":     cmdEqual,
	"object":    cmdObject,
	"flip":      cmdFlip,
	"cut":       cmdCut,
	"absent":    cmdAbsent,
	"only":      cmdOnly,
	"reseal":    cmdReseal,
	"aged":      cmdAged,
	"tmpfs":     cmdTmpfs,
	"blackhole": cmdBlackhole,
	"stuckput":  cmdStuckPut,
	"interrupt": cmdInterrupt,
	"ended":     cmdEnded,
	"record":    cmdRecord,
	"fork":      cmdFork,
	"standby":   cmdStandby,
	"moment":    cmdMoment,
	"follow":    cmdFollow,
	"front":     cmdFront,
	"choose":    cmdChoose,
	"master":    cmdMaster,
	"dryrun":    cmdDryRun,
	"alarm":     cmdAlarm,
	"enroll":    cmdEnroll,
}

// late is what a command says of a cluster on a busy machine. Scripts also make members silent on purpose.
var late = regexp.MustCompile("no answer in time|leader changed|no leader|request timed out")

// exits CODE PROGRAM [ARGS...]: expects this exit code. A command that got no answer in time has two more
// attempts.
func cmdExits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE PROGRAM [ARGS...]")
	}
	code := exitCode(ts, args[1:])
	for range 2 {
		if strconv.Itoa(code) == args[0] || !late.MatchString(ts.ReadFile("stdout")+ts.ReadFile("stderr")) {
			break
		}
		ts.Logf("exit code %d, want %s: again", code, args[0])
		code = exitCode(ts, args[1:])
	}
	if strconv.Itoa(code) != args[0] {
		ts.Fatalf("exit code %d, want %s", code, args[0])
	}
}

func exitCode(ts *testscript.TestScript, args []string) int {
	err := ts.Exec(args[0], args[1:]...)
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		return exit.ExitCode()
	case err != nil:
		ts.Fatalf("%v", err)
	}
	return 0
}

// shows NAME: the manual's screen of that name agrees with the last command's output.
func cmdShows(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: shows NAME")
	}
	ts.Check(manual.Check(args[0], ts.ReadFile("stderr")+ts.ReadFile("stdout")))
}

// field VARIABLE PATH: sets a variable from the JSON document on the last command's standard output, as in
// backups.0.id. That must be the only document.
func cmdField(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: field VARIABLE PATH")
	}
	dec := json.NewDecoder(strings.NewReader(ts.ReadFile("stdout")))
	dec.UseNumber()
	var v any
	ts.Check(dec.Decode(&v))
	if dec.More() {
		ts.Fatalf("standard output has more than one JSON document")
	}
	for step := range strings.SplitSeq(args[1], ".") {
		switch x := v.(type) {
		case map[string]any:
			v = x[step]
		case []any:
			i, err := strconv.Atoi(step)
			ts.Check(err)
			if i >= len(x) {
				ts.Fatalf("%s: only %d elements", args[1], len(x))
			}
			v = x[i]
		default:
			ts.Fatalf("%s: nothing at %s", args[1], step)
		}
	}
	text, ok := v.(string)
	if !ok {
		b, err := json.Marshal(v)
		ts.Check(err)
		text = string(b)
	}
	ts.Setenv(args[0], text)
}

// equal A B: compares two texts.
func cmdEqual(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 2 || (args[0] == args[1]) == neg {
		ts.Fatalf("equal %q", args)
	}
}

// object VARIABLE GLOB: sets a variable to the only file that matches.
func cmdObject(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: object VARIABLE GLOB")
	}
	found, err := filepath.Glob(ts.MkAbs(args[1]))
	ts.Check(err)
	if len(found) != 1 {
		ts.Fatalf("%s matches %d files %v, want 1", args[1], len(found), found)
	}
	ts.Setenv(args[0], found[0])
}

// flip FILE: flips one bit in its middle.
func cmdFlip(ts *testscript.TestScript, _ bool, args []string) {
	path := ts.MkAbs(args[0])
	b, err := os.ReadFile(path)
	ts.Check(err)
	b[len(b)/2] ^= 0x10
	ts.Check(os.WriteFile(path, b, 0o600))
}

// cut FILE: truncates it by 100 bytes.
func cmdCut(ts *testscript.TestScript, _ bool, args []string) {
	path := ts.MkAbs(args[0])
	st, err := os.Stat(path)
	ts.Check(err)
	ts.Check(os.Truncate(path, max(0, st.Size()-100)))
}

// absent TEXT DIRECTORY...: fails if a file below the directories contains the text; [!] if none does.
func cmdAbsent(ts *testscript.TestScript, neg bool, args []string) {
	for _, dir := range args[1:] {
		var with []string
		ts.Check(filepath.WalkDir(ts.MkAbs(dir), func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			b, err := os.ReadFile(path)
			if bytes.Contains(b, []byte(args[0])) {
				with = append(with, path)
			}
			return err
		}))
		if (len(with) == 0) == neg {
			ts.Fatalf("%q in %s is in %v", args[0], dir, with)
		}
	}
}

// only DIRECTORY [NAME...]: fails if the directory has other entries.
func cmdOnly(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 {
		ts.Fatalf("usage: only DIRECTORY [NAME...]")
	}
	entries, err := os.ReadDir(ts.MkAbs(args[0]))
	ts.Check(err)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	want := slices.Sorted(slices.Values(args[1:]))
	if !slices.Equal(names, want) {
		ts.Fatalf("%s holds %v, want %v", args[0], names, want)
	}
}

// reseal FILE KIND VERSION: changes the format version of a sealed document, with a valid checksum.
func cmdReseal(ts *testscript.TestScript, _ bool, args []string) {
	path := ts.MkAbs(args[0])
	doc, err := os.ReadFile(path)
	ts.Check(err)
	var fields map[string]json.RawMessage
	ts.Check(object.Unseal(args[1], 1, doc, &fields))
	version, err := strconv.Atoi(args[2])
	ts.Check(err)
	doc, err = object.Seal(args[1], version, fields)
	ts.Check(err)
	ts.Check(os.WriteFile(path, doc, 0o600))
}

// ownPolicy returns a policy that signs with the key in a machine's state directory.
func ownPolicy(stateDir string) (*trust.Policy, error) {
	own, err := trust.LoadOrCreateSigner(filepath.Join(stateDir, "signing-key"))
	if err != nil {
		return nil, err
	}
	ring := &trust.Ring{}
	ring.AddOwn(trust.Pin{Host: "here", Key: own.Key()})
	return &trust.Policy{Ring: ring, Signer: func() (*trust.Signer, error) { return own, nil }}, nil
}

// openRepo opens the repository in a directory with the key in a machine's state directory.
func openRepo(ctx context.Context, dir, stateDir string) (*repo.Repo, error) {
	policy, err := ownPolicy(stateDir)
	if err != nil {
		return nil, err
	}
	st, err := store.Open(ctx, store.Config{URL: "file://" + filepath.Dir(dir)})
	if err != nil {
		return nil, err
	}
	r, err := repo.Open(ctx, st, filepath.Base(dir))
	if err != nil {
		return nil, err
	}
	return r.Trusting(policy), nil
}

// aged VARIABLE REPOSITORY ID AGE: copies a backup, dated as if it had been taken that long ago.
func cmdAged(ts *testscript.TestScript, _ bool, args []string) {
	age, err := time.ParseDuration(args[3])
	ts.Check(err)
	found, err := filepath.Glob(filepath.Join(args[1], "*", "snapshots", "*", "*"+args[2]+".json"))
	ts.Check(err)
	r, err := openRepo(context.Background(), args[1], ts.Getenv("STATE_DIRECTORY"))
	ts.Check(err)
	id, err := agedCopy(context.Background(), r, args[1], found[0], age)
	ts.Check(err)
	ts.Setenv(args[0], string(id))
}

// agedCopy stores another backup of the same data, dated as if it had been taken that long ago.
func agedCopy(ctx context.Context, r *repo.Repo, dir, described string, age time.Duration) (object.SnapshotID,
	error,
) {
	doc, err := os.ReadFile(described)
	if err != nil {
		return "", err
	}
	m, err := object.DecodeManifest(doc)
	if err != nil {
		return "", err
	}
	data, err := os.ReadFile(filepath.Join(dir, m.Object.Key))
	if err != nil {
		return "", err
	}
	locked := m.RetainUntil
	m.ID = object.NewSnapshotID(time.Now().Add(-age))
	m.Object.Key = object.DataKey(m.Timeline, m.Database.Revision, m.ID, m.Object.Encrypted())
	source := store.Source{Reader: bytes.NewReader(data), Size: m.Object.Size, SHA256: m.Object.SHA256}
	if err := r.PutData(ctx, m, source); err != nil {
		return "", err
	}
	m.RetainUntil = locked
	return m.ID, r.PutManifest(ctx, m)
}

// tmpfs DIRECTORY SIZE: mounts a small file system; requires root.
func cmdTmpfs(ts *testscript.TestScript, _ bool, args []string) {
	dir := ts.MkAbs(args[0])
	ts.Check(os.MkdirAll(dir, 0o700))
	ts.Check(unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+args[1]))
	ts.Defer(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

// follow TEXT: expects a hint that begins with TEXT, and runs the command after its last colon. That command
// must exist, and must not fail with the same error. Without a colon there is no command, and the script
// follows the hint itself.
func cmdFollow(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: follow TEXT")
	}
	failed, hint := "", ""
	for line := range strings.SplitSeq(ts.ReadFile("stderr"), "\n") {
		if text, ok := strings.CutPrefix(line, "steward: "); ok {
			failed = text
		}
		if text, ok := strings.CutPrefix(line, "hint: "); ok {
			hint = text
		}
	}
	if failed == "" || !strings.HasPrefix(hint, args[0]) {
		ts.Fatalf("the hint is %q", hint)
	}
	at := strings.LastIndex(hint, ": ")
	if at < 0 {
		return
	}
	command := hint[at+2:]
	err := ts.Exec("sh", "-c", command)
	var exit *exec.ExitError
	if errors.As(err, &exit) && (exit.ExitCode() == 2 || exit.ExitCode() >= 126) {
		ts.Fatalf("%q cannot be typed: exit code %d", command, exit.ExitCode())
	}
	if strings.Contains(ts.ReadFile("stderr"), "steward: "+failed) {
		ts.Fatalf("%q leads back to the same error", command)
	}
}
