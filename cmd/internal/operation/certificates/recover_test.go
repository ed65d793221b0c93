package certificates

import (
	"strings"
	"testing"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/term"
)

func TestRecoveryListsFilesOnce(t *testing.T) {
	for previewed, want := range map[bool]int{false: 1, true: 0} {
		var p term.Page
		a := recoverAnswer{Kubernetes: &kubernetesRecovery{Files: []string{adminConf}}, previewed: previewed}
		if a.printRecovery(&p); strings.Count(p.String(), adminConf) != want {
			t.Errorf("previewed %t:\n%s", previewed, &p)
		}
	}
}

func TestCautionAllowsOwnRestarts(t *testing.T) {
	for k, want := range map[*kubernetesRecovery]string{
		nil:                                    "Restart nothing",
		{Files: []string{adminConf}}:           "Restart nothing",
		{Restarts: []string{"kube-apiserver"}}: "Leave etcd running",
	} {
		if got := k.caution(); !strings.HasPrefix(got, want) {
			t.Errorf("%+v: got %q, want %q", k, got, want)
		}
	}
}

func TestCopiesOfAdminConfAreLeft(t *testing.T) {
	const copyIt = "\n      sudo cp -i /etc/kubernetes/admin.conf ~/.kube/config\n"
	for file, want := range map[string]bool{adminConf: true, "/etc/kubernetes/scheduler.conf": false} {
		left := ""
		k := &kubernetesRecovery{Files: []string{file}}
		err := k.leaveTasks(session.New(session.Env{}), func(tasks string) { left += tasks })
		if err != nil || strings.HasSuffix(left, copyIt) != want {
			t.Errorf("%s: got %q, %v", file, left, err)
		}
	}
}
