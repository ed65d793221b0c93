package certificates

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/check"
	"etcd-steward/membership/pki/renew"
	"etcd-steward/restore/install"
)

// RecoverOperation is that of [Recover].
var RecoverOperation = session.Operation{Command: "tls recover", Changes: session.ChangesSystem, NoEtcd: true}

// RecoverOptions say where new certificates come from, and what may be restarted.
type RecoverOptions struct {
	SiteOptions
	CA CAOptions
	// Validity is zero for the default.
	Validity time.Duration
	// Answers is a directory or file from an offline CA.
	Answers                string
	NoRestart, AllowOutage bool
	// Kubernetes also renews the certificates that etcd does not use.
	Kubernetes bool
	// Leave gets the lines of a checklist, instead of the screen.
	Leave func(tasks string)
}

// recoverPatience bounds the wait for this machine's etcd and for the quorum.
const recoverPatience = 3 * time.Minute

const restartNothing = "Restart nothing: open connections outlive their certificates, new ones fail."

type recoverAnswer struct {
	ReplacedFiles
	// Stale are the workloads that still need a restart.
	Stale   []string     `json:"needs_restart,omitempty"`
	Members renew.Survey `json:"members,omitempty"`
	Quorum  bool         `json:"quorum"`
	// Kubernetes is nil without --kubernetes.
	Kubernetes *kubernetesRecovery `json:"kubernetes,omitempty"`

	leave     func(string)
	previewed bool // the files are on the screen already
}

func (a recoverAnswer) printFiles(p *term.Page) {
	if len(a.Changes) > 0 || a.Kubernetes.isEmpty() {
		a.PrintChanges(p)
	}
	a.Kubernetes.printFiles(p)
}

// Recover replaces this machine's expired certificates, with or without a quorum.
func Recover(ctx context.Context, s *session.Session, o RecoverOptions) error {
	r, err := o.prepareRecovery(ctx, s)
	if err != nil {
		return err
	}
	a := recoverAnswer{ReplacedFiles: ReplacedFiles{r.Changes(), s.Flags.DryRun}, Stale: staleNames(r)}
	a.leave = o.Leave
	if o.Kubernetes {
		a.Kubernetes, err = prepareKubernetes(ctx, s.Machine(), a.Changes)
	}
	if err != nil {
		return err
	}
	question := "Install these files?"
	restart := len(r.Stale) > 0 && len(r.Due()) == 0 && !o.NoRestart
	again := hint.F("{steward tls recover %s}", s.RetypeEach("config", "ca", "ca-key", "identity", "answers",
		"allow-new-names", "validity", "kubernetes", "etcd"))
	if !restart {
		s.Caution("%s", a.Kubernetes.caution())
	} else {
		if err := r.CheckOrder(ctx, o.AllowOutage, again); err != nil {
			return err
		}
		question = "Continue, and restart " + strings.Join(a.Stale, " and ") + "?"
		s.Caution("The CA has expired, so this command restarts %s.", strings.Join(a.Stale, " and "))
		s.Caution("Restarted members reach only each other. Begin with any member that is down.")
	}
	if a.DryRun {
		return s.Answer(a, a.printFiles)
	}
	if len(a.Changes) > 0 || restart || !a.Kubernetes.isEmpty() {
		a.previewed = !s.Flags.Yes
		err = s.PreviewUnlessYes(a.printFiles)
		if err == nil {
			err = s.Confirm(ctx, question)
		}
	}
	if err != nil {
		return err
	}
	return a.carryOut(ctx, s, r, restart, again)
}

func (a recoverAnswer) carryOut(ctx context.Context, s *session.Session, r *renew.Recovery, restart bool,
	again hint.Text,
) error {
	err := r.Install(ctx)
	if err == nil {
		err = a.Kubernetes.install(ctx, s)
	}
	if err != nil {
		return err
	}
	a.Members, err = r.Finish(ctx, restart, recoverPatience)
	a.Stale, a.Quorum = staleNames(r), a.Members.Quorum()
	if err == nil {
		err = a.Kubernetes.restartParts(ctx, s, a.Quorum)
	}
	if !r.Listed() {
		s.Warn("the member list is from this machine's settings, and may be incomplete")
	}
	if err = cmp.Or(err, s.Answer(a, a.printRecovery), a.Kubernetes.leaveTasks(s, a.leave)); err != nil {
		return err
	}
	if a.Kubernetes == nil {
		noteKubernetes(s, again)
	}
	return cmp.Or(r.Verdict(a.Members, again), a.Kubernetes.verdict())
}

func staleNames(r *renew.Recovery) (all []string) {
	for _, w := range r.Stale {
		all = append(all, w.Name)
	}
	return all
}

func (o *RecoverOptions) prepareRecovery(ctx context.Context, s *session.Session,
) (_ *renew.Recovery, err error) {
	defer func() {
		if err != nil { // otherwise the caller knows whether restarts follow
			s.Note(restartNothing)
		}
	}()
	site, err := o.OpenSite(s)
	if err != nil {
		return nil, err
	}
	r, err := renew.Recover(ctx, site)
	switch {
	case err != nil:
	case o.Answers != "":
		var answers *renew.Answers
		if answers, err = renew.ReadAnswers([]string{o.Answers}); err == nil {
			err = r.TakeAnswers(ctx, answers)
		}
	case len(r.Due()) > 0:
		var ca *pki.Authority
		if ca, err = o.CA.Load(ctx, s, true); err == nil {
			err = r.Sign(ctx, ca, o.Validity)
		} else if errors.Is(err, certs.ErrNoCA) { // a new CA would not help
			err = fail.Hint(err, hint.F("pass --ca DIR, or for an offline CA: {steward tls csr}"))
		}
	}
	if err != nil {
		return nil, err
	}
	return r, r.Check(ctx)
}

func (a recoverAnswer) printRecovery(p *term.Page) {
	if !a.previewed {
		a.printFiles(p)
	}
	if slices.ContainsFunc(a.Changes, func(c renew.FileChange) bool { return c.Roles == nil }) {
		p.Line("The CA was renewed. Update its other copies from the first file above.")
	}
	if len(a.Members) == 0 {
		return
	}
	t := term.NewTable("member", "host", "certificates", "reads")
	for _, m := range a.Members {
		t.Row(m.Name, m.Host, string(m.State), map[bool]string{true: "yes", false: "no"}[m.Serves])
	}
	p.Line("")
	p.Table(t)
	more := term.Counted(a.Members.Lacking(), "more voter", "more voters")
	switch {
	case a.Members.Lacking() > 0 && a.Quorum:
		p.Line("The quorum depends on old connections. A majority needs %s.", more)
	case a.Members.Lacking() > 0:
		p.Line("No quorum is reachable yet. A majority needs %s.", more)
	case a.Quorum:
		p.Line("A majority has valid certificates, and the cluster has a quorum.")
	}
	if len(a.Stale) > 0 {
		p.Line("Run this command here again later, to restart %s.", strings.Join(a.Stale, " and "))
	} else if len(a.Members.Remaining()) == 0 {
		p.Line("All members are recovered. On every master, finish with: %s", hint.F("{steward tls check}").Elsewhere())
	}
}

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
func (k *kubernetesRecovery) leaveTasks(s *session.Session, leave func(string)) error {
	if k == nil || !slices.Contains(k.Files, adminConf) {
		return nil
	}
	task := func(p *term.Page) {
		p.Line("[ ] Replace people's copies of admin.conf, which have expired. As each user:")
		p.Line("      sudo cp -i %s ~/.kube/config", adminConf)
	}
	if leave != nil {
		page := new(term.Page)
		task(page)
		leave(page.String())
		return nil
	}
	return s.Preview(func(p *term.Page) {
		p.Line("")
		p.Line("Left for you:")
		task(p)
	})
}

// install comes before the wait for etcd, which cannot start without the kubelet.
func (k *kubernetesRecovery) install(ctx context.Context, s *session.Session) error {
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
func (k *kubernetesRecovery) restartParts(ctx context.Context, s *session.Session, quorum bool) error {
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
	return session.Wanting("copy the key of its CA beside that CA's certificate, and repeat the command",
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
func noteKubernetes(s *session.Session, again hint.Text) {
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
