package tlscmd

import (
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// printInstallerTask follows a rollout, which may have replaced the CA whose key kubespray keeps in a file.
func printInstallerTask(page *term.Page, missingKey string) {
	if missingKey == "" {
		return
	}
	page.Line("")
	page.Line("Left for you, on each master:")
	page.Line("[ ] Before kubespray runs again, give it the key of etcd's CA. Otherwise it can")
	page.Line("    make a new CA, which locks all clients out. For a CA of `steward tls init`:")
	page.Line("      (set -C; umask 077")
	page.Line("       age -d -i IDENTITY CA/ca.Key.age >%s)", term.ShellWord(missingKey))
	page.Line("[ ] Store the node kit after that: %s", hint.F("{steward backup kit}"))
}
