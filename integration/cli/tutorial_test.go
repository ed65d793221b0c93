package cli

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// TestKubeadmTutorial types the blocks of the tutorial on a master that kubeadm has set up.
func TestKubeadmTutorial(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := &fleet{t: t, n: machines.Start(t, machines.Options{Count: 1})}
	f.n.Kubeadm(t)
	m := f.n.Machines[0]
	m.InstallSteward(t)
	block := func(name string) string { return asAdmin + pageBlock(t, "docs/start/kubeadm.md", name) }
	// Where the page says to wait and look again.
	await := func(name, pattern string) (screen string) {
		lab.Eventually(t, 3*time.Minute, name+" shows "+pattern, func() error {
			screen = m.Run(t.Context(), "sh", "-c", "exec 2>&1; "+block(name)).Stdout
			if !regexp.MustCompile(pattern).MatchString(screen) {
				return errors.New(screen)
			}
			return nil
		})
		return screen
	}
	manual.Shows(t, "kubeadm-setup", converse(t, m, block("setup"), "[y/N]", "y"))
	manual.Shows(t, "kubeadm-write", wantShell(t, m, 0, "", block("write")))
	manual.Shows(t, "kubeadm-stored", await("stored", `(?m)^prices `))
	wantShell(t, m, 0, "", block("disaster"))
	manual.Shows(t, "kubeadm-health", await("health", `CRITICAL.*history-break`))
	restored := converse(t, m, block("restore"), "Keep which history", "store", "Go on?", "y")
	manual.Shows(t, "kubeadm-restore", restored)
	manual.Shows(t, "kubeadm-check", wantShell(t, m, 0, "", "exec 2>&1; "+block("check")))
	verify := lab.Documented(t, "docs/restore/kubernetes-verify.md",
		"steward kube verify --identity steward-identity.txt")
	manual.Shows(t, "kube-verify", wantShell(t, m, 0, "", "exec 2>&1; "+asAdmin+verify))
	if health := m.Run(t.Context(), "steward", "health").Stdout; strings.Contains(health, "CRITICAL") {
		t.Errorf("after the tutorial:\n%s", health)
	}
}
