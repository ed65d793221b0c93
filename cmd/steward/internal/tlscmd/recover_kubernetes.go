package tlscmd

import (
	"context"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki/check"
	"etcd-steward/membership/pki/renew"
	"etcd-steward/restore/install"
)

// A kubernetesRecovery is the part of `tls recover` for the certificates that etcd does not use.
type kubernetesRecovery struct {
	// Files are replaced, and the programs in Restarts are restarted.
	Files    []string `json:"files"`
	Restarts []string `json:"restarts"`

	edit    *install.Edit
	machine *host.Machine
	kubelet bool
	parts   []*host.Workload
}

// prepareKubernetes also finds the programs that have not loaded a certificate which was renewed before.
func prepareKubernetes(ctx context.Context, m *host.Machine, ofEtcd []renew.FileChange,
) (*kubernetesRecovery, error) {
	var except []string
	for _, c := range ofEtcd {
		except = append(except, c.File)
	}
	edit, err := install.RenewCertificates(m, except)
	if err != nil {
		return nil, err
	}
	k := &kubernetesRecovery{Files: edit.Paths(), edit: edit, machine: m}
	roles := check.Judge(check.CollectMachine(ctx, m, check.CollectOptions{}), time.Now())
	isStale := func(w *host.Workload) bool {
		return edit.Concerns(w) || check.Unloaded(roles, w.Name)
	}
	if m.Kubelet != nil && isStale(m.Kubelet) {
		k.kubelet, k.Restarts = true, []string{m.Kubelet.Name}
	}
	for i := range m.Parts {
		w := &m.Parts[i]
		// A kubelet that starts afresh also starts the pods that do not run.
		startsAnyway := k.kubelet && w.Kind == host.StaticPod && m.PodProcess(w) == 0
		if isStale(w) && !startsAnyway {
			k.parts, k.Restarts = append(k.parts, w), append(k.Restarts, w.Name)
		}
	}
	return k, nil
}

func (k *kubernetesRecovery) isEmpty() bool { return k == nil || len(k.Files)+len(k.Restarts) == 0 }

// caution returns what the person must not restart, without contradicting the restarts that follow.
func (k *kubernetesRecovery) caution() string {
	if k == nil || len(k.Restarts) == 0 {
		return restartNothing
	}
	return "Leave etcd running: open connections outlive their certificates, new ones fail."
}

// adminConf is the kubeconfig that kubeadm has people copy into their home directories.
const adminConf = "/etc/kubernetes/admin.conf"

// leaveTasks names what a renewal cannot reach. steward recover shows its tasks last.
func (k *kubernetesRecovery) leaveTasks(s *command.Session) error {
	if k == nil || !slices.Contains(k.Files, adminConf) {
		return nil
	}
	task := func(p *term.Page) {
		p.Line("[ ] Replace people's copies of admin.conf, which have expired. As each user:")
		p.Line("      sudo cp -i %s ~/.kube/config", adminConf)
	}
	if s.Parent != nil && s.Parent.Leave != nil {
		page := new(term.Page)
		task(page)
		return s.Parent.Leave(page.String())
	}
	return s.Preview(func(p *term.Page) {
		p.Line("")
		p.Line("Left for you:")
		task(p)
	})
}

// install comes before the wait for etcd, which cannot start without the kubelet.
func (k *kubernetesRecovery) install(ctx context.Context, s *command.Session) error {
	if k == nil {
		return nil
	}
	err := k.edit.Execute(ctx)
	if err != nil || !k.kubelet {
		return err
	}
	return install.RestartKubelet(ctx, k.machine, s.Note)
}

// restartParts leaves an API server alone whose old connections may be all that it has of etcd.
func (k *kubernetesRecovery) restartParts(ctx context.Context, s *command.Session, quorum bool) error {
	if k == nil {
		return nil
	}
	m := s.Machine() // the recovery of etcd may have changed a manifest
	for _, w := range k.parts {
		if w.Program == "kube-apiserver" && !quorum && m.MainEtcd() == nil {
			s.Note("%s is not restarted before etcd has a quorum", w.Name)
			continue
		}
		s.Note("restarting %s", w.Name)
		err := control.New(m).Relaunch(ctx, w, s.Note, nil)
		if err != nil {
			return err
		}
	}
	return nil
}

func (k *kubernetesRecovery) verdict() error {
	if k == nil || len(k.edit.Unsigned) == 0 {
		return nil
	}
	return command.Wanting("copy the key of its CA beside that CA's certificate, and repeat the command",
		"expired, and not renewed: %s", strings.Join(k.edit.Unsigned, ", "))
}

func (k *kubernetesRecovery) printFiles(p *term.Page) {
	if k.isEmpty() {
		return
	}
	if len(k.Files) > 0 {
		p.Line("")
		p.Line("New certificates of Kubernetes:")
	}
	for _, file := range k.Files {
		p.Line("  %s", file)
	}
	if len(k.Restarts) > 0 {
		p.Line("Restarts: %s", strings.Join(k.Restarts, ", "))
	}
}

// noteKubernetes keeps a recovery of etcd alone from sounding complete.
func noteKubernetes(s *command.Session, again hint.Text) {
	edit, err := install.RenewCertificates(s.Machine(), nil)
	if len(s.Machine().Parts) == 0 {
		return
	}
	if err != nil {
		s.Caution("the certificates of Kubernetes may have expired too, and were NOT CHECKED: %v", err)
		return
	}
	n := len(edit.Files) + len(edit.Unsigned)
	if n > 0 {
		s.Note("%s of Kubernetes expired too: %s", term.Counted(n, "certificate", "certificates"),
			hint.F("{%s --kubernetes}", again))
	}
}
