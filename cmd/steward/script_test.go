package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/sys/unix"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/steward/internal/app"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/fail"
)

func TestMain(m *testing.M) {
	if self, _ := os.Executable(); strings.HasSuffix(self, machines.HurriedPath) {
		hurriedSteward()
	}
	lab.RunAtOnce(4)
	testscript.Main(m, map[string]func(){
		"steward": confinedSteward, "planner": planner, "losses": losses, mortalName: mortalSteward,
	})
}

// confined returns options without this host's configuration and daemon.
func confined() app.Options {
	o := app.Defaults()
	o.Kinds = []plans.Kind{fileKind{}}
	o.Sources = config.Options{
		Flags: []config.Flag{{Name: "the test", Field: "listen", Value: lab.NoListener}},
		Root:  os.Getenv("MACHINE_ROOT"), // files that stand for a master
	}
	if os.Getenv("AUDIT_PATIENTLY") != "" { // a busy machine must not lose the entries that a script expects
		o.AuditLimit = 2 * time.Minute
	}
	return o
}

func confinedSteward() { os.Exit(int(app.Run(confined(), os.Args[1:]))) }

// runAlone makes a program of one command.
func runAlone(spec *command.Spec) {
	os.Exit(int(command.NewTree(spec, confined().Env).Run(context.Background(), os.Args[1:]...)))
}

// run is steward within the test's process.
func run(args []string, stdin io.Reader, stdout, stderr io.Writer) fail.Code {
	o := confined()
	o.Stdin, o.Stdout, o.Stderr = stdin, stdout, stderr
	return app.Run(o, args[1:])
}

// secretValue is a value in every etcd of the scripts. It must never appear in a store.
const secretValue = "plain-text-that-must-not-leak"

// mainScripts are those of `make test`. They need no program but etcd 3.6 and the S3 server.
var mainScripts = []string{
	"testdata/health.txtar", "testdata/member.txtar", "testdata/restore.txtar", "testdata/tls-issue.txtar",
}

func TestMainScripts(t *testing.T) { runScripts(t, mainScripts, startServers(t)) }

// TestScripts runs the rest of testdata/*.txtar.
func TestScripts(t *testing.T) {
	all, err := filepath.Glob("testdata/*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	env := startServers(t)
	env["ETCDCTL"] = lab.Tool(t, "etcdctl")
	env["ETCDUTL"] = lab.Tool(t, "etcdutl")
	env["AGE"] = lab.Tool(t, "age")
	isMain := func(script string) bool { return slices.Contains(mainScripts, script) }
	runScripts(t, slices.DeleteFunc(all, isMain), env)
}

// runScripts runs scripts side by side. Each begins with the promise that it tests, and has its own directory
// with a store and two age identities, and access to real servers.
func runScripts(t *testing.T, scripts []string, env map[string]string) {
	cmds := maps.Clone(commands)
	cmds["etcd"], cmds["restored"] = etcdFor(t), restoredFor(t)
	maps.Copy(cmds, clusterCommands(t))
	cmds["rewrite"] = cmdRewrite
	cmds["warns"] = func(ts *testscript.TestScript, neg bool, args []string) { cmdWarns(t, ts, neg, args) }
	testscript.Run(t, testscript.Params{
		Files:               scripts,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup:               func(e *testscript.Env) error { return prepare(e, env) },
		Cmds:                cmds,
		Condition:           func(cond string) (bool, error) { return condition(cond) },
	})
}

// startServers starts the servers that all scripts share. Scripts only add objects below a prefix of their
// own.
func startServers(t *testing.T) map[string]string {
	plain := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	secure := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true, TLS: true})
	other := lab.NewCA(t)
	old := lab.NewCA(t)
	late := lab.StartEtcd(t, lab.EtcdOptions{
		UnsafeNoFsync: true, TLS: true,
		ServerPair: old.Issue(t, "expired", time.Now().Add(-time.Hour)),
	})
	soon := old.Issue(t, "client", time.Now().Add(24*time.Hour))
	big := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	lab.Fill(t, big.Client(t), lab.FillOptions{Keys: 4000, ValueSize: 1 << 10, Seed: 1})
	expired := lab.StartS3(t, lab.S3Options{Expired: true})
	s3 := lab.StartS3(t, lab.S3Options{Accounts: true})
	s3.CreateUser("nobody", "nobody-secret-0123456789")
	roles := startRoles(t)
	for _, c := range []*lab.Cluster{plain, secure, big} {
		for i := range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			if _, err := c.Client(t).Put(ctx, fmt.Sprintf("/registry/secrets/default/s%02d", i),
				secretValue); err != nil {
				t.Fatal(err)
			}
			cancel()
		}
	}
	return map[string]string{
		"ETCD": plain.Endpoint(0), "ETCD_DATA": plain.DataDir(0), "ETCD_NAME": plain.Members[0].Name,
		"ETCD_TLS": secure.Endpoint(0), "ETCD_CA": secure.CA.File, "ETCD_CERT": secure.Pair.Cert,
		"ETCD_KEY":     secure.Pair.Key,
		"ETCD_EXPIRED": late.Endpoint(0), "ETCD_EXPIRED_CA": old.File, "ETCD_EXPIRED_CERT": soon.Cert,
		"ETCD_EXPIRED_KEY": soon.Key, "ETCD_BIG": big.Endpoint(0),
		"ETCD36":   lab.Tool(t, "etcd-3.6"),
		"OTHER_CA": other.File, "NOBODY_LISTENS": lab.FreeAddr(t),
		"S3": s3.Endpoint, "S3_HOST": strings.TrimPrefix(s3.Endpoint, "https://"), "S3_CA": s3.CA.File,
		"S3_DIR": filepath.Join(s3.Dir, s3.Bucket), "BUCKET": s3.Bucket, "S3_EXPIRED": expired.Endpoint,
		"S3_EXPIRED_CA":     expired.CA.File,
		"AWS_ACCESS_KEY_ID": s3.Access, "AWS_SECRET_ACCESS_KEY": s3.Secret, "S3_SECRET": s3.Secret,
		"ROLES_S3": roles.Endpoint, "ROLES_CA": roles.CA.File, "ROLES_BUCKET": roles.Bucket,
		"ROLES_DIR":                 filepath.Join(roles.Dir, roles.Bucket),
		"AWS_EC2_METADATA_DISABLED": "true",
		"SECRET":                    secretValue,
	}
}

// prepare creates a script's directory, store and keys.
func prepare(e *testscript.Env, env map[string]string) error {
	for k, v := range env {
		e.Setenv(k, v)
	}
	// With the race detector, each of the 600 commands would sleep for a second before it exits.
	e.Setenv("GORACE", "atexit_sleep_ms=0")
	e.Vars = append(e.Vars, lab.Threads(), lab.Collections())
	e.Setenv("ETCDCTL_COMMAND_TIMEOUT", "1m") // of etcdctl itself
	for _, dir := range []string{"store", "cache", "home"} {
		if err := os.Mkdir(filepath.Join(e.WorkDir, dir), 0o700); err != nil {
			return err
		}
	}
	for name, variable := range map[string]string{"id.txt": "RECIPIENT", "other.txt": "OTHER_RECIPIENT"} {
		id, err := age.GenerateX25519Identity()
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(e.WorkDir, name), []byte(id.String()+"\n"), 0o600); err != nil {
			return err
		}
		e.Setenv(variable, id.Recipient().String())
	}
	e.Setenv("HOME", filepath.Join(e.WorkDir, "home"))
	e.Setenv("STATE_DIRECTORY", filepath.Join(e.WorkDir, "state")) // its own signing key
	e.Setenv("CACHE_DIRECTORY", filepath.Join(e.WorkDir, "cache"))
	e.Setenv("STEWARD_CONFIG", "") // regardless of this machine's configuration
	e.Setenv("STEWARD_STORE", "file://"+filepath.Join(e.WorkDir, "store"))
	e.Values[interruptedKey{}] = &interrupted{}
	e.Values[clusterKey{}] = new(*lab.Cluster)
	e.Setenv("PREFIX", filepath.Base(e.WorkDir))
	return nil
}

func condition(cond string) (bool, error) {
	if cond == "root" {
		return os.Geteuid() == 0, nil
	}
	if cond == "ext4" {
		var fs unix.Statfs_t
		err := unix.Statfs(os.TempDir(), &fs)
		return fs.Type == unix.EXT4_SUPER_MAGIC, err
	}
	return false, fmt.Errorf("unknown condition %q", cond)
}
