package local

import (
	"cmp"
	"context"
	"slices"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/planner"
)

// findPackaged returns the directory of an etcd that only a package has installed; nil if there is none.
func (l *look) findPackaged(ctx context.Context) *recovery.Disk {
	if len(l.machine.Etcds) == 0 || l.machine.HasMember() {
		return nil
	}
	f := l.facts
	if f.Disk.State == recovery.InUse && f.Disk.Revision == 0 && l.own != nil {
		// The survey has used the cluster's TLS and login, which an etcd without settings lacks.
		own := probe.Access{Endpoints: []string{"http://127.0.0.1:2379"}}
		v, err := probe.Look(ctx, own, probe.Options{GivenOnly: true})
		if err == nil && len(v.Answers) == 1 && v.Answers[0].Err == nil && l.isOnOwnDisk(&v.Answers[0]) {
			f.Disk.Revision = v.Answers[0].Revision
		}
	}
	if !f.IsPackaged() {
		return nil
	}
	return &f.Disk
}

// noteEmpty marks a machine that has no member yet. After its kit, nothing shows that it is a new one.
func (j *job) noteEmpty() error {
	m := j.Base.Machine()
	if m.HasMember() || m.Owner != nil {
		return nil
	}
	return marksOf(j.Base).write(emptyMark, "")
}

// printUnprotected adds what a new master lacks, since no kit or card has brought it back.
func printUnprotected(s *session.Session, page *term.Page) {
	_, wasEmpty := marksOf(s).read(emptyMark)
	_, hasNewKey := marksOf(s).read(lostMark)
	e, err := s.Machine().Etcd(s.EtcdName())
	if (wasEmpty || hasNewKey) && err == nil && s.Config.Store != "" {
		printProtections(page, s.Config, session.Hostname(), len(e.InitialCluster()))
	}
}

func printProtections(page *term.Page, cfg *config.Config, host string, members int) {
	setup.Machine{Root: "/"}.LackingURLs(cfg).PrintItem(page, host)
	if members > 1 && !cfg.Clusters[0].HealingChosen() {
		page.Line("[ ] %s does not heal itself. To turn that on, type there:", host)
		page.Line("      %s", hint.F("{steward setup --heal}").Elsewhere())
	}
}

// findURLs says whether a new master has restored no kit, and so must look for its URLs in the store.
func (l *look) findURLs(ctx context.Context) {
	u := &l.facts.Unfinished
	_, wasEmpty := marksOf(l.Session).read(emptyMark)
	lacking := setup.Machine{Root: "/"}.LackingURLs(l.Config)
	if !u.DaemonDown || !wasEmpty && !u.NeedsCode || l.Config.Encryption.None || len(l.quiet.Repos) == 0 ||
		lacking == (setup.Lacking{}) {
		return
	}
	if _, hasKit := setup.KeptURLs(l.StateDir(), l.quiet.Repos[0]); hasKit {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, storeWithin)
	defer cancel()
	masters, _ := repo.ReadSettings(ctx, l.quiet.Repos[0]) // they decide only about a question
	u.LacksURLs = true
	u.KitsHaveURLs = slices.ContainsFunc(masters,
		func(m repo.MasterSettings) bool { return m.Notifies || m.Pings })
}

// fetchURLs leaves the URLs of another master's kit for setup.
func (j *job) fetchURLs(ctx context.Context) error {
	s, err := j.Session()
	if err != nil {
		return err
	}
	quiet := s.Silent()
	quiet.TypedIdentities = j.secrets.Identities
	urls, err := session.FindURLs(ctx, quiet, cmp.Or(j.Replaces, session.Hostname()))
	if err != nil || len(urls) == 0 {
		return err
	}
	return setup.KeepURLs(s.StateDir(), quiet.Repos[0], urls)
}

// enrollSuccessor is startDaemon with a mark of the lost host, which a later run could not tell.
func (j *job) enrollSuccessor(ctx context.Context) (Outcome, error) {
	if j.Replaces == "" {
		return j.startDaemon(ctx)
	}
	lost, isMarked := marksOf(j.Base).read(lostMark)
	if !isMarked {
		lost = j.lostHost(ctx)
	}
	if err := marksOf(j.Base).write(lostMark, lost); err != nil {
		return Outcome{}, err
	}
	out, err := j.startDaemon(ctx)
	out.IsNewHost, out.Replaces = true, lost
	return out, err
}

// lostHost returns "" unless the roster has that host, or one with the name of the member. A member's name
// need not be its host's, and a machine that is added replaces nobody.
func (j *job) lostHost(ctx context.Context) string {
	if host := planner.KitHost(j.Base.StateDir()); host != "" {
		return host
	}
	// Before setup, the machine has no S3 keys of its own. Without a roster, the task names no host.
	pins, _ := j.using(Secrets{Keys: j.secrets.DaemonKeys}).rosterHosts(ctx)
	for _, name := range []string{j.Replaces, j.Member.Name} {
		if slices.ContainsFunc(pins, func(pin trust.Pin) bool { return pin.Host == name }) {
			return name
		}
	}
	return ""
}

func (m *Machine) rosterHosts(ctx context.Context) ([]trust.Pin, error) {
	s, err := m.Session()
	if err != nil {
		return nil, err
	}
	r, err := s.Silent().Repository(ctx)
	if err != nil {
		return nil, err
	}
	return coord.RosterHosts(ctx, r.Documents())
}

// A Loan lets a master read one node kit, without the identity and without S3 keys that can read backups.
type Loan struct {
	FileKeys []byte            `json:"file_keys"`
	Links    map[string]string `json:"links,omitempty"`
}

// loanValid is enough for one step.
const loanValid = 15 * time.Minute

// lendKit opens the newest node kit of another host. That host still checks the kit's signature itself.
func (j *job) lendKit(ctx context.Context) (Loan, error) {
	s, err := j.Session()
	if err != nil {
		return Loan{}, err
	}
	s.TypedIdentities = j.secrets.Identities
	identities, err := s.Identities()
	if err != nil {
		return Loan{}, err
	}
	r, err := s.Silent().Repository(ctx)
	if err != nil {
		return Loan{}, err
	}
	all := kit.StoreOf(r.Documents())
	found, err := all.Find(ctx, j.KitOf, "")
	if err != nil {
		return Loan{}, err
	}
	keys := envelope.CollectFileKeys(identities)
	_, err = all.Open(ctx, found, []age.Identity{keys})
	if err != nil {
		return Loan{}, err
	}
	settings, err := s.Config.StoreConfig()
	if err != nil {
		return Loan{}, err
	}
	settings.URL = repo.StoreURL(r.Store())
	links, err := settings.LinksTo(ctx, []string{r.Cluster() + "/" + found.Object.Key}, loanValid)
	return Loan{FileKeys: keys.Bytes(), Links: links}, err
}

// decrypting returns all that can decrypt objects for a request.
func (s Secrets) decrypting() ([]age.Identity, error) {
	if len(s.Loan.FileKeys) == 0 {
		return s.Identities, nil
	}
	keys, err := envelope.ParseFileKeys(s.Loan.FileKeys)
	return append([]age.Identity{keys}, s.Identities...), err
}
