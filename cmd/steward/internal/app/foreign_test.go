package app

import (
	"strings"
	"testing"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
)

// TestOtherToolsLines types whole lines of other tools. Each gets the right command, and runs nothing.
func TestOtherToolsLines(t *testing.T) {
	for typed, want := range map[string]string{
		// etcdctl and etcdutl
		"snapshot save x.db": "backup create",
		"--endpoints https://m1:2379 --cacert ca.crt snapshot save x.db": "backup create",
		"--insecure-skip-tls-verify snapshot save x.db":                  "backup create",
		"--password secret snapshot save x.db":                           "backup create",
		"snapshot --data-dir status restore x.db":                        "restore data-dir --from-file FILE",
		"snapshot restore save":                                          "recover --from-file FILE",
		"--write-out=table snapshot status x.db":                         "backup verify --from-file FILE",
		"help snapshot save":                                             "backup create",
		"snapshot":                                                       "backup verify --from-file FILE",
		"-w table endpoint status --cluster":                             "member list",
		"endpoint --cluster health":                                      "health",
		"get /a --prefix":                                                "keys get KEY",
		// restic
		"init":                                  "setup",
		"-r /srv/repo init":                     "setup",
		"-r s3:host/bucket --json snapshots":    "backup list",
		"--repo /srv/repo backup /var/lib/etcd": "backup create",
		"backup /var/lib/etcd":                  "backup create",
		"check --read-data":                     "backup verify",
		"forget --keep-daily 7 --prune":         "backup prune --dry-run",
		"restore latest --target /tmp/x":        "recover",
		"ls latest":                             "backup list",
		// Velero
		"-n velero backup get":                 "backup list",
		"backup describe nightly --details":    "backup show ID",
		"restore create --from-backup nightly": "recover",
		"schedule create nightly":              "setup",
		// talosctl, kubeadm and k3s
		"-n 10.0.0.1 -e 10.0.0.1 etcd snapshot db.snapshot": "backup create",
		"--nodes 10.0.0.1 etcd members":                     "member list",
		"bootstrap --recover-from=db.snapshot":              "recover --from-file FILE",
		"certs check-expiration":                            "tls check",
		"etcd-snapshot --s3 ls":                             "backup list",
		"etcd-snapshot save --name x":                       "backup create",
		// Litestream and pgBackRest
		"replicate -config /etc/litestream.yml": "setup",
		"restore -o /tmp/db s3://bucket/db":     "recover",
		"--stanza=main info":                    "backup list",
		"--stanza main --type full backup":      "backup create",
		"--stanza=main backup":                  "backup create",
		"--stanza=main --delta restore":         "recover",
		// guesses
		"status":                       "health",
		"backup":                       "backup create",
		"restore":                      "recover",
		"backup import x.db":           "backup create --from-file FILE",
		"backup restore":               "recover",
		"keys list":                    "keys get --prefix",
		"member delete m1":             "member remove MEMBER",
		"--store snapshots backup lst": "backup list",
	} {
		var stdout, stderr strings.Builder
		tree := Tree(Options{Env: session.Env{Stdout: &stdout, Stderr: &stderr}})
		code := tree.Run(t.Context(), strings.Fields(typed)...)
		_, advice, _ := strings.Cut(stderr.String(), "\nhint: ")
		if code != fail.Usage || stdout.Len() > 0 || !strings.Contains(advice, "steward "+want) ||
			strings.Contains(stderr.String(), "secret") {
			t.Errorf("%s: exit %d, want 2 and `steward %s`:\n%s%s", typed, code, want, &stdout, &stderr)
		}
	}
}
