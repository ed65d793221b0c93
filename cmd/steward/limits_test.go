package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

// TestInputLimits passes inputs beyond the limits of docs/reference/support.md to a steward that has
// 512 MiB of memory and 10 seconds of CPU time.
func TestInputLimits(t *testing.T) {
	if info, ok := debug.ReadBuildInfo(); ok &&
		slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector needs more memory: run `make test-extended`")
	}
	t.Parallel()
	dir, server := t.TempDir(), httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	unknown := func(n int) string {
		var text strings.Builder
		for i := range n {
			fmt.Fprintf(&text, "k%d: 1\n", i)
		}
		return text.String()
	}
	for name, text := range map[string]string{
		"huge": "", "unknown": unknown(9000), "block": unknown(90_000),
		"list":       "clusters: [" + strings.Repeat("a,", 400_000) + "a]",
		"recipients": "encryption: {recipients_file: " + dir + "/huge}",
		"kubeconfig": "{current-context: a, contexts: [{name: a, context: {user: a}}], " +
			"users: [{name: a, user: {tokenFile: huge}}]}",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.Truncate(dir+"/huge", 3<<30), os.Mkdir(dir+"/store", 0o700)); err != nil {
		t.Fatal(err)
	}
	const (
		file, kubeconfig, aws = "the limit is 1.0 MiB", "the limit is 4.0 MiB", "the limit is 16 MiB"

		s3     = "steward backup list --store s3://bucket --s3-endpoint $S3"
		verify = "steward kube verify"
	)
	for line, want := range map[string]string{
		"steward config show --config huge":                                        file,
		"steward config show --config unknown":                                     "and 8950 more",
		"steward config show --config block":                                       "more than 10000 entries",
		"steward config show --config list":                                        "more than 10000 entries",
		"steward backup create --config recipients":                                file,
		"steward member list --user a --password-file huge":                        file,
		"steward member list --cacert huge":                                        file,
		"steward member list --cert huge --key huge":                               file,
		"steward tls check huge":                                                   file,
		"steward restore data-dir --from-file list --data-dir new --identity huge": file,
		"steward plan run a --code-file huge":                                      "the limit is 1.0 KiB",
		"yes | steward plan run a --code-file -":                                   "the limit is 1.0 KiB",
		s3 + " --s3-ca-file huge":                                                  file,
		s3 + " --s3-ca-file /dev/zero":                                             file,
		"AWS_CONFIG_FILE=huge " + s3:                                               aws,
		"AWS_SHARED_CREDENTIALS_FILE=/dev/zero " + s3:                              aws,
		"AWS_CA_BUNDLE=huge " + s3:                                                 aws,
		verify + " --kubeconfig huge":                                              kubeconfig,
		verify + " --kubeconfig kubeconfig":                                        file,
		"KUBECONFIG=kubeconfig:/dev/zero " + verify:                                kubeconfig,
		"yes | " + verify + " --kubeconfig /dev/stdin":                             kubeconfig,
		"steward kube get pods --encryption-config /dev/zero":                      file,
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		cmd := exec.CommandContext(ctx, "sh", "-ec", "ulimit -d 524288; ulimit -t 10; "+line)
		cmd.Dir, cmd.WaitDelay = dir, time.Second
		cmd.Env = []string{
			"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "GOMAXPROCS=1", "STEWARD_CONFIG=",
			"STATE_DIRECTORY=" + dir + "/state", "CACHE_DIRECTORY=" + dir + "/cache",
			"STEWARD_STORE=file://" + dir + "/store", "S3=" + server.URL,
			"ETCDCTL_ENDPOINTS=https://" + lab.NoListener, "AWS_EC2_METADATA_DISABLED=true",
			"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b",
		}
		out, err := cmd.CombinedOutput()
		cancel()
		if err == nil || len(out) > 16<<10 || !strings.Contains(strings.Join(strings.Fields(string(out)), " "), want) {
			t.Errorf("%s: want %q, got %v and %d bytes: %.400s", line, want, err, len(out), out)
		}
	}
}
