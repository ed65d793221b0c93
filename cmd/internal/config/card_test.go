package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCardAgainstFile(t *testing.T) {
	t.Parallel()
	card := "cat >" + DefaultPath + " <<'END'\nstore: s3://backups/prod\nEND\n)\n"
	for file, isRefused := range map[string]bool{
		"store: s3://backups/prod/\n":                               false,
		"store: s3://backups/prod\nclusters: [{name: main}]\n":      false,
		"store: s3://backups/prod\nclusters: [{name: shop}]\n":      true,
		"store: s3://backups/prod\ns3: {endpoint: https://other}\n": true,
		"store: s3://backups/other\nclusters: [{username: root}]\n": true, // its password is a credential
	} {
		path := filepath.Join(t.TempDir(), "steward.yaml")
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Resolve(Options{Path: path, Card: []byte(card), NoEtcd: true, Root: os.DevNull})
		if isRefused != (err != nil) || (isRefused && !strings.Contains(err.Error(), "the recovery card names")) {
			t.Errorf("%q: got %v", file, err)
		}
	}
}
