package tlscmd

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/check"
	"etcd-steward/membership/pki/renew"
	"etcd-steward/restore/install"
)

type recoverOptions struct {
	siteOptions
	ca                      caOptions
	validity, sign, answers string
	noRestart, allowOutage  bool
	kubernetes              bool
}

func recoverCommand() *command.Spec {
	o := new(recoverOptions)
	return &command.Spec{
		Name: "recover", Summary: "replace expired certificates, with or without a quorum",
		Help: `Restart nothing: open connections outlive their certificates, and new ones fail.
Run this command on one member after the other. It replaces the machine's expired certificates, waits for the
quorum once a majority has valid ones, and names the next machine. The exit code is 3 while any is left.`,
		Details: `An expired CA is renewed with the same key. Only then are etcd and the API server restarted.
The command needs no store, no API server and no running etcd.

With --kubernetes, it also renews the expired certificates of the control plane, the kubelet and root's
kubeconfig, and restarts the programs that have not loaded theirs.

With an offline CA:
   steward tls csr                               # on each member
   steward tls recover --sign etcd-requests      # on the CA's machine
   steward tls recover --answers etcd-requests   # on each member`,
		Examples: []string{"steward tls recover", "steward tls recover --ca etcd-ca --identity ca-identity.txt"},
		Flags: append(o.ca.flags(), validityFlag(&o.validity),
			command.Bool(&o.kubernetes, "kubernetes", "also renew the certificates of Kubernetes, and restart its programs"),
			command.String(&o.sign, "sign", "`DIR` of requests to answer; an expired CA is renewed as ca.crt there"),
			command.String(&o.answers, "answers", "`DIR` or file with the answers of an offline CA"),
			command.Bool(&o.noRestart, "no-restart", "renew an expired CA's files, and leave the restarts to a second run"),
			command.Bool(&o.allowOutage, "allow-outage", "restart etcd even if another order would keep the quorum"),
			newNamesFlag(&o.allowNewNames), trustSubjectFlag(&o.trustSubject)),
		Uses:    command.WhichEtcd | command.Asking | command.Opening | command.DryRun,
		Changes: command.ChangesSystem,
		Run:     o.run,
	}
}

// recoverPatience bounds the wait for this machine's etcd and for the quorum.
const recoverPatience = 3 * time.Minute

const restartNothing = "Restart nothing: open connections outlive their certificates, new ones fail."

type recoverAnswer struct {
	replacedFiles
	// Stale are the workloads that still need a restart.
	Stale   []string     `json:"needs_restart,omitempty"`
	Members renew.Survey `json:"members,omitempty"`
	Quorum  bool         `json:"quorum"`
	// Kubernetes is nil without --kubernetes.
	Kubernetes *kubernetesRecovery `json:"kubernetes,omitempty"`

	previewed bool // the files are on the screen already
}

func (a recoverAnswer) printFiles(p *term.Page) {
	if len(a.Changes) > 0 || a.Kubernetes.isEmpty() {
		a.printChanges(p)
	}
	a.Kubernetes.printFiles(p)
}

func (o *recoverOptions) run(ctx context.Context, s *command.Session) error {
	if s.Given(&o.sign) {
		return o.signForRecovery(ctx, s)
	}
	r, err := o.prepareRecovery(ctx, s)
	if err != nil {
		return err
	}
	a := recoverAnswer{replacedFiles: replacedFiles{r.Changes(), s.Flags.DryRun}, Stale: staleNames(r)}
	if o.kubernetes {
		a.Kubernetes, err = prepareKubernetes(ctx, s.Machine(), a.Changes)
	}
	if err != nil {
		return err
	}
	question := "Install these files?"
	restart := len(r.Stale) > 0 && len(r.Due()) == 0 && !o.noRestart
	again := hint.F("{steward tls recover %s}", s.RepeatEach(&s.Flags.Config, &o.ca.path, &o.ca.key,
		&s.Flags.Identities, &o.answers, &o.allowNewNames, &o.validity, &o.kubernetes,
		&s.Flags.Etcd)).String()
	if !restart {
		s.Caution("%s", a.Kubernetes.caution())
	} else {
		if err := r.CheckOrder(ctx, o.allowOutage, again); err != nil {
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

func (a recoverAnswer) carryOut(ctx context.Context, s *command.Session, r *renew.Recovery, restart bool,
	again string,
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
	if err = cmp.Or(err, s.Answer(a, a.printRecovery), a.Kubernetes.leaveTasks(s)); err != nil {
		return err
	}
	if a.Kubernetes == nil {
		noteKubernetes(s, hint.Parse(again))
	}
	return cmp.Or(r.Verdict(a.Members, again), a.Kubernetes.verdict())
}

func staleNames(r *renew.Recovery) (all []string) {
	for _, w := range r.Stale {
		all = append(all, w.Name)
	}
	return all
}

func (o *recoverOptions) prepareRecovery(ctx context.Context, s *command.Session,
) (_ *renew.Recovery, err error) {
	validity, err := parseValidity(s.Call, o.validity)
	misused := rejectFlags(s.Call, "without --answers", &o.allowNewNames)
	if s.Given(&o.answers) {
		misused = rejectFlags(s.Call, "with --answers", &o.ca.path, &o.ca.key, &o.validity)
	}
	if o.kubernetes {
		misused = cmp.Or(misused, rejectFlags(s.Call, "with --kubernetes", &o.noRestart))
	}
	if err = cmp.Or(err, misused); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil { // otherwise the caller knows whether restarts follow
			s.Note(restartNothing)
		}
	}()
	site, err := o.openSite(s.Call)
	if err != nil {
		return nil, err
	}
	r, err := renew.Recover(ctx, site)
	switch {
	case err != nil:
	case s.Given(&o.answers):
		var answers *renew.Answers
		if answers, err = renew.ReadAnswers([]string{o.answers}); err == nil {
			err = r.TakeAnswers(ctx, answers)
		}
	case len(r.Due()) > 0:
		var ca *pki.Authority
		if ca, err = o.ca.load(ctx, s, true); err == nil {
			err = r.Sign(ctx, ca, validity)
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

// signForRecovery is `tls issue --csr` for a CA that may have expired.
func (o *recoverOptions) signForRecovery(ctx context.Context, s *command.Session) error {
	if err := rejectFlags(s.Call, "with --sign", &o.answers, &o.noRestart, &o.allowNewNames, &o.allowOutage,
		&o.trustSubject, &o.kubernetes); err != nil {
		return err
	}
	b, err := (&batchOptions{ca: o.ca, validity: o.validity}).newBatch(ctx, s)
	if err != nil {
		return err
	}
	file, old := filepath.Join(o.sign, "ca.crt"), b.CA
	earlier, _ := probe.ReadCertificates(file)
	if b.CA, err = renew.RenewedCA(old, earlier); err != nil {
		return err
	}
	if err = b.Requests(o.sign); err == nil && !s.Flags.DryRun {
		err = pki.WriteFiles(pki.File{Path: file, Data: pki.EncodeCertificates(b.CA.Certificates()...)})
		if err == nil {
			err = b.Write()
		}
	}
	if err != nil {
		return err
	}
	return s.Answer(map[string]any{
		"certificates": b.Issued, "ca": file, "ca_renewed": b.CA != old, "dry_run": s.Flags.DryRun,
	}, func(p *term.Page) {
		printIssued(p, b.Issued)
		if s.Flags.DryRun {
			p.Line("dry run: nothing was written")
			return
		}
		if b.CA != old {
			p.Line("The CA was renewed. Replace its certificate with %s.", file)
		}
		p.Line("on each member: %s", hint.F("{steward tls recover --answers %s}", o.sign).Elsewhere())
	})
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
