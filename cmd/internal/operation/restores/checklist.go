package restores

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/install"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/verify"
	"etcd-steward/restore/planner"
)

// A checklist is what is left for people after a restore.
type checklist struct {
	*Finished
	page *term.Page
}

func (c checklist) item(text string, commands ...hint.Text) {
	c.page.Line("[ ] %s", text)
	for _, command := range commands {
		c.page.Line("      %s", command)
	}
}

// showChecklist begins with the daemon, which a program that reads JSON must not miss either.
func (f *Finished) showChecklist(ctx context.Context, reconciled bool) error {
	var daemon plans.DaemonTask
	switch {
	case f.basis.Clone: // it must not write to the original's repository
	case isLocal(f.Session): // it has no store yet
	case f.JSON():
		plans.NoteDaemonTask(ctx, f.Session, false)
		return nil
	default:
		daemon = plans.FindDaemonTask(ctx, f.Session)
	}
	items := f.listTasks(ctx, daemon, reconciled)
	return f.Preview(func(page *term.Page) {
		page.Line("")
		page.Line("Left for you:")
		items(page)
	})
}

func (f *Finished) listTasks(ctx context.Context, daemon plans.DaemonTask, reconciled bool) func(*term.Page) {
	moving := f.findMoveTasks(ctx)
	return func(page *term.Page) {
		c := checklist{f, page}
		daemon.PrintItem(page)
		plans.FindMachineTasks(f.Session).PrintItems(page)
		c.addOtherEtcds()
		c.addMembers()
		c.addStore()
		if f.servesKubernetes(ctx) {
			c.addMove(moving)
			c.addKubernetes(reconciled, moving.onWorkers == "")
		} else {
			c.item("Start or restart the clients of this etcd.")
		}
		c.addWayBack(ctx)
		c.item("In a week, remove the old data. On each master, this lists it:",
			hint.F("{steward health}").Elsewhere())
	}
}

// addOtherEtcds names the clusters that may have lost the same machines, and were not restored.
func (c checklist) addOtherEtcds() {
	m := c.Machine()
	own, err := m.Named(c.EtcdName())
	if err != nil || len(planner.LeftOut(c.basis)) == 0 || own != m.PrimaryEtcd() {
		return
	}
	for _, e := range m.Beside(own) {
		isIt := func(s cluster.Secondary) bool { return s.Etcd == e.Name }
		if !slices.ContainsFunc(c.basis.Secondaries, isIt) {
			c.item(e.Name+" was not restored. See what it needs:",
				hint.F("{steward health --etcd %s}", e.Name).Elsewhere())
		}
	}
}

func (c checklist) addMembers() {
	catchUp := forward.command
	if c.isRecovery { // it may remove that member
		catchUp = hint.F("{steward recover}")
	}
	for _, party := range c.status.Behind() {
		c.item("On "+party+", when it is back (until then, one failure less is tolerated):",
			onAnyMaster(c.Session, catchUp))
	}
	if c.isRecovery { // it brings the others back, or names them
		return
	}
	own, err := c.Machine().Etcd(c.EtcdName())
	if err != nil || len(c.basis.Grow) > 0 || address.IsLoopback(c.basis.Members[0].PeerURLs[0]) {
		return
	}
	endpoints := slices.DeleteFunc(own.URLs("advertise-client-urls"), address.IsLoopback)
	user, _, _ := strings.Cut(c.Value(session.User), ":")
	for _, m := range planner.LeftOut(c.basis) {
		switch {
		case m.Name == own.Member(), address.IsHere(m.PeerURLs[0]): // this member has taken its place
		case isLocal(c.Session) && len(endpoints) == 0:
			c.item("Before "+m.Name+" can join, this member needs a client URL that it reaches:",
				hint.F("{steward member update --help}"))
		case isLocal(c.Session):
			join := plans.JoinHint(m.Name, m.PeerURLs[0], endpoints)
			if user != "" {
				join = hint.F("{%s --user %s %s}", join, user, c.Retype(session.PasswordFile.Flag))
			}
			c.item("To make "+m.Name+" a member again, type there (one machine at a time):", join)
		default:
			c.item("Add "+m.Name+" again:", planner.AddCommand(m))
		}
	}
}

func (c checklist) addStore() {
	if isLocal(c.Session) {
		c.item("Set up a store. Until then, steward takes NO BACKUPS:", hint.F("{steward setup}").Elsewhere())
	} else if c.Config.Stores().CopyInUse() != "" {
		c.item("stewardd stores NO BACKUPS until the first store answers. Then, on one master:",
			adoptAfterCopy)
	}
}

func (c checklist) addKubernetes(reconciled, restartKubelets bool) {
	if others := planner.OtherClients(c.Machine(), c.basis); others != "" {
		c.item("Start or restart " + others + ".")
		c.item("After the API servers, restart their controller managers and schedulers.")
	}
	if restartKubelets {
		where := "node"
		if c.isRecovery || len(c.Machine().Part("kube-apiserver")) > 0 {
			where = "worker"
		}
		c.item("On every "+where+", restart the kubelet:", hint.F("{systemctl restart kubelet}"))
	}
	where, setting := "Where you use kubectl", c.kubectlSetting()
	if setting != nil {
		where = "On " + session.Hostname()
	}
	c.item(where+", restart kube-proxy, the CNI, CSI drivers and CoreDNS:",
		append(setting, hint.F("{kubectl -n kube-system rollout restart daemonset,deployment}"))...)
	c.item("There, restart every operator and ingress controller:",
		hint.F("{kubectl -n NAMESPACE rollout restart deployment}"))
	if !reconciled && !c.isSecondary(c.Machine()) {
		c.item("Check that Kubernetes has reconciled:", c.verifyCommand())
	}
}

// kubectlSetting gives a plain kubectl the kubeconfig of the verification. Root often has none of its own.
func (c checklist) kubectlSetting() []hint.Text {
	if c.basis.Clone || os.Getenv("KUBECONFIG") != "" && c.options.API.Kubeconfig == "" {
		return nil
	}
	client, err := api.Connect(api.Options{Kubeconfig: c.options.API.Kubeconfig, Master: true})
	if err != nil || client.Kubeconfig() == "" {
		return nil
	}
	return []hint.Text{hint.F("{export %s}", "KUBECONFIG="+client.Kubeconfig())}
}

// lastUpload is how long after the fence a daemon may still be storing the old cluster's last changes.
const lastUpload = 12 * time.Second

// addWayBack names the last revision before the restore, if the store has it. A time could lie after the
// recorder's last mark.
func (c checklist) addWayBack(ctx context.Context) {
	if c.at == nil || c.basis.Clone || c.basis.Moved || isLocal(c.Session) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, LossPatience)
	defer cancel()
	r, err := c.Silent().Repository(ctx)
	if err != nil {
		return
	}
	replaced := point.Point{Timeline: cmp.Or(c.at.Current, c.at.Timeline)}
	old := c.basis.OldEnd(c.state, replaced.Timeline.Cluster)
	end := old.Revision
	if end <= c.at.Revision { // the restored cluster has it, as after a survivor's restore
		end = 0
	}
	var patience time.Duration
	mark, _, _ := r.Marks().Recorded(ctx, replaced.Timeline) // without one, no daemon has recorded
	if c.fenced.Sub(mark.Time) < timeline.LiveGrace {
		patience = time.Until(c.fenced.Add(lastUpload))
	}
	var last *point.Located
	isStored, err := wait.Until(ctx, time.Second/2, patience, func() (bool, error) {
		last, err = point.Locate(ctx, r, replaced, point.Options{})
		return err == nil && last.Revision >= end, err
	})
	if err == nil && !isStored {
		c.item(fmt.Sprintf("Check the data. The store LACKS the discarded writes after revision %d. "+
			"The old data on %s has them, up to %d. To restore that instead, type there:",
			max(last.Revision, c.at.Revision), old.Host, end),
			hint.F("{steward recover --from-file %s}", cmp.Or(old.Dir, "DIR")).Elsewhere())
	}
	if !isStored || last.Revision <= c.at.Revision {
		return
	}
	back := hint.F("{steward recover --to-revision %d}", last.Revision)
	if c.isRecovery {
		back = hint.F("{%s %s}", back, c.again)
	} else {
		back = c.Complete(back)
	}
	stored := "the discarded writes"
	if old.Host == "" {
		stored += fmt.Sprintf(" up to revision %d, and no master could tell of later ones", last.Revision)
	}
	c.item("Check the data. The store has "+stored+". To take the restore back:", back.Elsewhere())
}

// servesKubernetes also asks the restored etcd: API servers on other machines may have had no lease in the
// backup. In doubt it does.
func (f *Finished) servesKubernetes(ctx context.Context) bool {
	access, err := f.Access()
	if err != nil || planner.HasAPIServers(f.Machine(), f.basis) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, session.SurveyTimeout)
	defer cancel()
	etcd, err := verify.FindEtcd(ctx, access.Credentials(), access.Endpoints)
	if err != nil {
		return true
	}
	// API servers write the second key under any --etcd-prefix.
	for _, key := range []string{"/registry/namespaces/kube-system", "compact_rev_key"} {
		if modified, _, err := etcd.Read(ctx, key); err != nil || modified > 0 {
			return true
		}
	}
	return false
}

// registerWithin is how long the new masters' kubelets get to create their nodes.
const registerWithin = time.Minute

// moveTasks are what Kubernetes needs after a restore onto other addresses.
type moveTasks struct {
	tasks []converge.Finding
	// onWorkers replaces the plain restart of the kubelets.
	onWorkers  string
	incomplete bool
}

// findMoveTasks does not ask a clone: its kubeconfig could lead to the original, whose nodes must stay.
func (f *Finished) findMoveTasks(ctx context.Context) (t moveTasks) {
	if !f.basis.Moved {
		return t
	}
	t.incomplete = true
	m := NodeOf(f.Session).MapOf(f.basis)
	client, err := api.Connect(api.Options{
		Kubeconfig: f.options.API.Kubeconfig, Context: f.options.API.Context, Master: true,
	})
	if err != nil || m == nil || f.basis.Clone || len(f.Machine().Part("kube-apiserver")) == 0 {
		return t
	}
	return askMoveTasks(ctx, client, m)
}

// PrintMoveTasks adds to a checklist what Kubernetes needs after its masters have got other addresses.
func PrintMoveTasks(ctx context.Context, page *term.Page, client *api.Client, m *install.AddressMap) {
	checklist{page: page}.addMove(askMoveTasks(ctx, client, m))
}

func askMoveTasks(ctx context.Context, client *api.Client, m *install.AddressMap) moveTasks {
	t := moveTasks{incomplete: true}
	ctx, cancel := context.WithTimeout(ctx, registerWithin)
	defer cancel()
	isUnknown := func(task converge.Finding) bool { return task.State == converge.Waiting }
	_, _ = wait.Until(ctx, 2*time.Second, registerWithin, func() (bool, error) {
		tasks, onWorkers, err := verify.MoveTasks(ctx, client, m)
		if err == nil {
			t.incomplete = slices.ContainsFunc(tasks, isUnknown)
			t.tasks, t.onWorkers = slices.DeleteFunc(tasks, isUnknown), onWorkers
		}
		return !t.incomplete, nil
	})
	return t
}

func (c checklist) addMove(t moveTasks) {
	for _, task := range t.tasks {
		task = task.Clean()
		c.item(task.Object.Name+": "+task.Message+":", task.Next)
	}
	if t.incomplete {
		c.item("Update the old site's nodes and ConfigMaps, as `kube verify` says.")
	}
	if t.onWorkers != "" {
		c.item("On every worker, give the kubelet the new address of the API:", hint.Plain(t.onWorkers))
		c.item("Change that address in people's kubeconfigs too.")
	}
}
