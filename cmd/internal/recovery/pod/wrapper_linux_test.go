package pod

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

// TestWrappers: a trial tells how settings reach a real etcd, which never gets to its data.
func TestWrappers(t *testing.T) {
	t.Parallel()
	for script, c := range map[string]struct {
		args    []string
		want    route
		refusal string
	}{
		`exec $E`:                               {want: byVariables},
		`exec $E "$@"`:                          {want: byVariables},
		`$E --version; setsid $E "$@" & wait`:   {want: byVariables},
		`exec $E "$@" --log-level warn`:         {args: []string{"--initial-cluster-state=new"}, want: byFlags},
		`exec $E --initial-cluster-state new`:   {want: noRoute},
		`exec $E "$@" --initial-cluster a=b`:    {want: noRoute},
		`ETCD_INITIAL_CLUSTER=a=b exec $E "$@"`: {want: noRoute},
		`exec $E --config-file etcd.yaml "$@"`:  {want: unseen},
		`exit 3`:                                {want: unseen},
		`exec $E "$@" # with a file`:            {args: []string{"--config-file=etcd.yaml"}, want: byFlags},
		`exec $E --config-file etcd.yaml`:       {args: []string{"--config-file=etcd.yaml"}, want: unseen},
		`exec $E --data-dir other "$@"`:         {refusal: "--data-dir"},
		`ETCD_NAME=other exec $E "$@"`:          {refusal: "--name"},
	} {
		dir := t.TempDir()
		config := "name: a\ndata-dir: data\nlisten-peer-urls: not a URL\n"
		err := os.WriteFile(filepath.Join(dir, "etcd.yaml"), []byte(config), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		environ := []string{"PATH=" + os.Getenv("PATH"), "E=" + lab.Tool(t, "etcd-3.6"), "ETCD_NAME=a", "ETCD_DATA_DIR=" + dir + "/data"}
		file := filepath.Join(dir, "etcd")
		err = os.WriteFile(file, []byte("cd "+dir+"\n"+script+"\n"), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		e, err := readEtcd(append([]string{"bash", file}, c.args...), environ, dir)
		if err == nil {
			err = e.findProgram()
		}
		if err == nil {
			err = e.tryWrapper(t.Context())
		}
		if (err == nil) != (c.refusal == "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s: got %v, want a refusal of %q", script, err, c.refusal)
		}
		if err == nil && e.route != c.want {
			t.Errorf("%s: got the route %d, want %d", script, e.route, c.want)
		}
		entries, _ := os.ReadDir(dir)
		if len(entries) != 2 {
			t.Errorf("%s: etcd has left %v", script, entries)
		}
	}
}

func TestFlagsBehindWrappers(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"etcd stray --name a":              "stray --name a",
		"entrypoint.sh -name a --debug":    "-name a --debug",
		"entrypoint.sh etcd --name a":      "--name a",
		"tini -g -- etcd --name a":         "--name a",
		"sh -c script sh --name a --pprof": "--name a --pprof",
		"sh -c script":                     "",
		"sh -ec script sh --name a":        "--name a",
		"env A=b etcd --name=a":            "--name=a",
	} {
		got := strings.Join(flagsIn(strings.Fields(command)), " ")
		if got != want {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
}
