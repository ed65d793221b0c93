package planner

import (
	"context"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

// A Person reads notes and answers questions.
type Person interface {
	Note(format string, a ...any)
	// Preview shows what a question is about.
	Preview(page func(*term.Page)) error
	// Confirm returns an error unless the answer is yes.
	Confirm(ctx context.Context, question string) error
	// Decide is Confirm for a question that an earlier agreement to the whole recovery does not answer.
	Decide(ctx context.Context, question string) error
	// Interactive reports whether somebody is there to answer.
	Interactive() bool
	// Usage returns the error for options that cannot be followed.
	Usage(format string, a ...any) error
}

// Sources open what the configuration names. They are asked late, since an empty machine has no etcd and no
// certificates before its node kit is restored.
type Sources interface {
	// Reload reads the configuration again.
	Reload() error
	// EtcdName and ClusterName are "" unless one of several was chosen.
	EtcdName() string
	ClusterName() string
	Repository(context.Context) (*repo.Repo, error)
	StoreConfig() (store.Config, error)
	// PinsHosts reports whether the configuration names the hosts that it trusts.
	PinsHosts() bool
	Access() (probe.Access, error)
	// ClusterOf returns the name of an etcd's configured cluster, or "". AccessTo reaches that etcd.
	ClusterOf(*host.Workload) string
	AccessTo(*host.Machine, *host.Workload) (probe.Access, error)

	// RefuseRecipients returns an error if typed recipients leave out a configured one.
	RefuseRecipients() error
	// EncryptAsBefore lets the new cluster's first backup have the recipients of the restored one, if none
	// are configured here: that must not stop a restore. It returns them if they are used.
	EncryptAsBefore(before []string) []string
	// KeepURLs leaves the notification and ping URLs of a node kit for setup.
	KeepURLs(r *repo.Repo, credentials map[string][]byte) error

	Identities() ([]age.Identity, error)
	IdentitiesOrAsk(context.Context) ([]age.Identity, error)
	// KeepIdentities spares a person a second question. A pipe cannot be read again either.
	KeepIdentities([]age.Identity)

	// BackupInto names the repository that BackupNow continues. It need not be configured.
	BackupInto(cluster string)
	BackupNow(ctx context.Context, say func(format string, a ...any)) (string, error)
	// Beside returns the sources of a further etcd of this machine.
	Beside(cluster.Secondary) Sources
}

// A Node is the master on which this process runs.
type Node struct {
	Person
	Sources
	// Machine detects what it runs now, and NewControl starts and stops that.
	Machine    func() *host.Machine
	NewControl func(*host.Machine) *control.Control
	Hostname   string
	StateDir   string
	Progress   point.Progress
	// Ask returns a line that the person types.
	Ask func(ctx context.Context, question string) (string, error)
	// Brief leaves out what is routine about a node kit.
	Brief bool
	Kit   KitOptions
	Hints Hints

	DryRun bool
	// Yes reports that Confirm agrees without asking. That cannot settle the risk of a split brain.
	Yes bool
	// AllowUnsigned reports that signatures are not enforced. Then no kit is restored unasked.
	AllowUnsigned bool
	// ExpectsNewMachines reports that masters which do not answer may be empty, although this one is not.
	ExpectsNewMachines bool

	// kitsOfOthers are the hosts that have a kit, if this machine was found to have none.
	kitsOfOthers []string
}

// Hints are the parts of advice that depend on how the program was called.
type Hints struct {
	// Resume, Rollback and Status are the commands for a restore in progress.
	Resume, Rollback, Status hint.Text
	// Reading are the arguments that read the same backups, and State those for the same state directory.
	Reading, State []string
	// Vouched are the hosts that only the maker of a plan trusts.
	Vouched []trust.Pin
	// Complete adds the flags of the run, and adapts advice to a distribution.
	Complete func(hint.Text) hint.Text
}

// flagWords returns the arguments that give a flag a value, or a list; none for an empty one.
func flagWords(flag string, values ...string) []string {
	if value := strings.Join(values, ","); value != "" {
		return []string{flag, value}
	}
	return nil
}

func (n *Node) openPlans(ctx context.Context) (*planstore.Store, error) {
	r, err := n.Repository(ctx)
	if err != nil {
		return nil, err
	}
	return planstore.Open(r, n.StateDir, n.Note), nil
}

// restoreSite returns this machine as a part of a cluster that is restored.
func (n *Node) restoreSite(ctx context.Context) (*cluster.Site, error) {
	site, err := n.offlineSite()
	if err == nil {
		site.Repo, err = n.Repository(ctx)
	}
	if err == nil {
		n.BackupInto(site.Repo.Cluster())
	}
	return site, err
}

// offlineSite is restoreSite without a repository.
func (n *Node) offlineSite() (*cluster.Site, error) {
	access, err := n.Access()
	if err != nil && !n.isKitUnfinished() { // the rest of the kit has what is missing
		return nil, err
	}
	m := n.Machine()
	site := &cluster.Site{
		Machine: m, Control: n.NewControl(m), Etcd: n.EtcdName(), Access: access,
		Backup: n.BackupNow, Progress: n.Progress,
	}
	site.Secondary = n.secondarySites(site)
	return site, nil
}
