package drill

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

// TestOwnProgram checks that a drill passes only if the machine's etcd starts, unless a restore would refuse
// that one as too old.
func TestOwnProgram(t *testing.T) {
	r := newRecorded(t, "3.6")
	with := func(program string) (Result, error) {
		return r.drill(t, func(o *Options) { o.Program = program })
	}
	res, err := with(lab.Tool(t, "etcd-3.6"))
	if err != nil || !res.OK || !strings.HasPrefix(res.Etcd, "3.6.") || !strings.HasSuffix(phases(res), "trial boot read") {
		t.Errorf("its own version: %+v, %v", res, err)
	}
	if res, err := with(lab.Tool(t, "etcd-3.5")); err != nil || !res.OK || res.Etcd != "" {
		t.Errorf("an older version: %+v, %v", res, err)
	}
	broken := filepath.Join(t.TempDir(), "etcd")
	script := "#!/bin/sh\n[ \"$1\" = --version ] && echo 'etcd Version: 3.6.1'\n"
	if err := os.WriteFile(broken, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	if res, err := with(broken); err == nil || !strings.Contains(err.Error(), "(etcd 3.6.1) does not start") {
		t.Errorf("a program that does not start: %+v, %v", res, err)
	}
}
