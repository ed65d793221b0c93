package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"filippo.io/age"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

// TestCheckConfigExplains covers values that mean something else in restic or on AWS.
func TestCheckConfigExplains(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("STATE_DIRECTORY", dir)
	t.Setenv("CACHE_DIRECTORY", dir)
	for _, c := range []struct{ settings, out, warning string }{
		{"snapshot: {timezone: Asia/Kolkata}", `snapshot +(\S+ (00|06|12|18):00:00(, |\n)){3}`, "^$"},
		{`snapshot: {schedule: "0 */6 * * ? *"}`, `snapshot .*:(06|18|30|42|54):00`, "is seconds here"},
		{"retention: {within: 6m}", "within 6m", `yaml:3: .*within: 6m .*less than 6h \(m means minutes`},
		{"retention: {any_moment: 3m}", "is valid", "any_moment: 3m"},
		{"retention: {within: 183d}", "is valid", "^$"},
	} {
		path := filepath.Join(dir, "steward.yaml")
		text := fmt.Appendf(nil, "store: %s\nencryption: {none: true}\nclusters: [{%s}]\n", dir, c.settings)
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		var out, warning bytes.Buffer
		code := execute([]string{"stewardd", "check-config", "--config", path}, &out, &warning)
		if code != fail.OK || !regexp.MustCompile(c.out).Match(out.Bytes()) ||
			!regexp.MustCompile(c.warning).Match(warning.Bytes()) {
			t.Errorf("%s: exit code %d\n%s%s", c.settings, code, &out, &warning)
		}
	}
}

func TestCheckConfigWarnsThatNothingIsPruned(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("STATE_DIRECTORY", dir)
	t.Setenv("CACHE_DIRECTORY", dir)
	id := forge.Must(age.GenerateX25519Identity())
	path, idFile := filepath.Join(dir, "steward.yaml"), filepath.Join(dir, "id")
	sealed := fmt.Sprintf("encryption: {recipients: [%s]", id.Recipient())
	verifier := fmt.Sprintf("}\ntrust: {verifiers: [%q]}", repotest.NewHost(t, "v").Pin())
	for settings, warns := range map[string]bool{
		sealed + "}": true,
		sealed + "}\nclusters: [{prune: {schedule: '@daily'}}]":      true,
		sealed + "}\nclusters: [{prune: {without_identity: false}}]": true,
		sealed + "}\nclusters: [{prune: {without_identity: true}}]":  false,
		sealed + "}\nclusters: [{prune: {schedule: never}}]":         false,
		sealed + ", identity_file: " + idFile + "}":                  false,
		sealed + verifier:          false,
		"encryption: {none: true}": false,
	} {
		if err := errors.Join(os.WriteFile(idFile, []byte(id.String()+"\n"), 0o600),
			os.WriteFile(path, []byte("store: "+dir+"\n"+settings+"\n"), 0o600)); err != nil {
			t.Fatal(err)
		}
		var out, warning bytes.Buffer
		code := execute([]string{"stewardd", "check-config", "--config", path}, &out, &warning)
		if code != fail.OK || strings.Contains(warning.String(), "prune.without_identity") != warns {
			t.Errorf("%s: exit code %d\n%s", settings, code, &warning)
		}
	}
}
