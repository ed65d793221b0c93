package healthcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/term/live"
)

type healthOptions struct{ watch, freshHash bool }

// Health returns `steward health`.
func Health() *command.Spec {
	o := new(healthOptions)
	return &command.Spec{
		Name: "health", Summary: "show what is wrong with the cluster and its backups, and how to fix it",
		Help: `Asks every known member and the store, for at most --timeout (5s by default). Each finding has its
severity, the evidence, and the next command to type. Exits with 3 if a finding is worse than info.`,
		Details: `docs/reference/checks.md explains the findings. Members with more than about 35 MB are compared
by the hashes of a recent compaction, which delays no write. --fresh-hash compares the present data, and waits
for 2m by default. Exits with 1 if no member answers, and with 4 if the endpoints belong to different
clusters. Without --cluster, --etcd or --endpoints, it checks every configured cluster.`,
		Examples: []string{"steward health", "steward health --fresh-hash -o json", "steward health --watch"},
		Flags: []*command.Flag{
			command.Bool(&o.watch, "watch", "show a live screen, with the findings that need a history").Alias("w"),
			command.Bool(&o.freshHash, "fresh-hash", "hash all data now, stalling each member's writes for 1 to 2s per GB"),
		},
		Uses: command.Store | command.Etcd | command.State,
		Run:  o.run,
	}
}

func (o *healthOptions) run(ctx context.Context, s *command.Call) error {
	switch {
	case o.watch && s.JSON():
		return s.Usage("--watch and -o %s are mutually exclusive", s.Flags.Output)
	case o.watch && s.Given(&s.Flags.Timeout):
		return s.Usage("--watch and --timeout are mutually exclusive")
	case o.watch && o.freshHash:
		return s.Usage("--watch and --fresh-hash are mutually exclusive")
	case o.watch && !term.IsTerminal(s.Stdout):
		return fail.New(fail.Usage, errors.New("--watch needs a terminal"),
			hint.F("without one, repeat: {steward health -o json}"))
	}
	if o.watch {
		k, err := examiner.NewCheckup(s.Session)
		if err != nil {
			return err
		}
		return watchHealth(ctx, s, k)
	}
	all, err := o.examineAll(ctx, s)
	if err != nil {
		return err
	}
	return all.answer(s)
}

func (o *healthOptions) examineOnce(ctx context.Context, s *session.Session, k *checkup.Checkup,
) (health.Input, error) {
	var cancel context.CancelFunc
	if o.freshHash && s.Flags.Timeout == 0 && !s.Flags.NoTimeout {
		ctx, cancel = context.WithTimeout(ctx, examiner.FreshHashTimeout)
	} else {
		ctx, cancel = s.SurveyContext(ctx)
	}
	defer cancel()
	return k.Examine(ctx, checkup.Options{Store: true, Peers: true, Compare: probe.Options{
		Hash: true, Harmless: !o.freshHash, HashTimeout: max(examiner.FreshHashTimeout, s.Flags.Timeout),
	}})
}

// tally counts the causes by severity.
func tally(findings []health.Finding) string {
	n := map[health.Severity]int{}
	for _, group := range command.GroupByCause(findings) {
		n[health.Worst(group)]++
	}
	var all []string
	if c := n[health.Critical]; c > 0 {
		all = append(all, term.Counted(c, "critical finding", "critical findings"))
	}
	if c := n[health.Warning]; c > 0 {
		all = append(all, term.Counted(c, "warning", "warnings"))
	}
	return strings.Join(all, ", ")
}

// healthReport is the answer of `health`.
type healthReport struct {
	Time      time.Time            `json:"time"`
	Cluster   string               `json:"cluster"`
	ClusterID string               `json:"cluster_id,omitempty"`
	Verdict   health.Severity      `json:"verdict"` // the worst severity
	State     command.ClusterState `json:"state"`
	Members   []command.MemberRow  `json:"members"`
	Compared  *comparison          `json:"compared,omitempty"`
	Backup    *backupReport        `json:"backup"`
	Standby   *health.Standby      `json:"standby,omitempty"`
	Findings  []health.Finding     `json:"findings"`
	Checks    []health.Check       `json:"checks"`
	// Recover is the command that repairs what was found, if this is a master and it can.
	Recover hint.Text `json:"recover,omitzero"`
	// NotChecked is the line on what the checks could not see.
	NotChecked string `json:"not_checked,omitempty"`
	// Others are the machine's further clusters. Verdict includes theirs.
	Others []healthReport `json:"other_clusters,omitempty"`

	// repairs reports that Recover would take a step here, and not only ask or name another master.
	repairs bool
}

// backupReport is the backups' part of the answer.
type backupReport struct {
	Store           string    `json:"store"`
	Newest          time.Time `json:"newest,omitzero"`
	NewestID        string    `json:"newest_id,omitempty"`
	NewestRevision  int64     `json:"newest_revision,omitempty"`
	Recorded        time.Time `json:"recorded_through,omitzero"`
	RecordedTo      int64     `json:"recorded_revision,omitempty"`
	LastVerified    time.Time `json:"verified,omitzero"`
	VerifiedID      string    `json:"verified_id,omitempty"`
	VerifiedTo      int64     `json:"verified_revision,omitempty"`
	VerifiedSuccess bool      `json:"verified_ok"`
	Drilled         time.Time `json:"drilled,omitzero"` // the last successful drill
	RestoreSeconds  float64   `json:"drill_restore_seconds,omitempty"`
}

func newHealthReport(c *session.Session, cluster string, in health.Input, outlook recovery.Outlook,
) healthReport {
	var recoverCommand hint.Text
	if in.Place.Name != "" && outlook.Helps {
		recoverCommand = c.Complete(hint.F("{steward recover}"))
	}
	if !c.Page().Wide { // which asks for the single commands
		in.Recover = recoverCommand
	}
	examined := health.Examine(in)
	findings := c.CompleteFindings(examined.Findings)
	r := healthReport{
		Time: in.Now.UTC().Truncate(time.Millisecond), Cluster: cluster, Verdict: health.Worst(findings),
		State: command.ClusterStateOf(in.View), Members: command.MemberRows(in.View),
		Compared: comparisonOf(in.View), Findings: append([]health.Finding{}, findings...),
		Standby: in.Standby, Checks: examined.Checks, NotChecked: examined.NotChecked(),
		Recover: recoverCommand, repairs: outlook.Repairs,
	}
	if id := in.View.Agreed().ClusterID; id != 0 {
		r.ClusterID = fmt.Sprintf("%016x", id)
	}
	if b := in.Backup; b != nil && b.Configured && b.Err == nil {
		r.Backup = &backupReport{
			b.Store, b.Newest, b.NewestID, b.NewestRevision, b.Through, b.ThroughRevision, b.Verified,
			b.VerifiedID,
			b.VerifiedRevision, b.VerifiedOK, b.Rehearsal.Proven, b.Rehearsal.RestoreSeconds,
		}
	}
	return r
}

// printReport shows the members, the state of the backups and the findings, the worst first.
func (r healthReport) printReport(p *term.Page, now time.Time) {
	r.printState(p, now)
	if !r.Recover.IsZero() {
		p.Line("")
		does := "finds the way on"
		if r.repairs {
			does = "repairs this"
		}
		p.Line("One command %s, and asks first: %s", does, r.Recover)
	}
	if !r.Recover.IsZero() && !p.Wide {
		p.Line("To see the single commands instead, add -o wide.")
	}
	command.PrintFindings(p, causeFirst(r.Findings))
}

// causeFirst moves the finding that explains others to the top. JSON keeps the order of the kinds.
func causeFirst(findings []health.Finding) []health.Finding {
	unstored, isUnstored := health.Unstored(findings)
	i := slices.IndexFunc(findings, func(f health.Finding) bool {
		if isUnstored {
			return f.Kind == unstored.Kind && f.Text == unstored.Text
		}
		isFault := f.Kind == "member-fault" || (f.Kind == "slow-fsync" && f.MemberID == "")
		return isFault && f.Cause == health.CauseObstacle
	})
	if i < 0 {
		return findings
	}
	return slices.Concat(findings[i:i+1], findings[:i], findings[i+1:])
}

// printState shows what comes before the findings.
func (r healthReport) printState(p *term.Page, now time.Time) {
	if f, ok := health.Unstored(r.Findings); ok {
		p.Line("%s%s.", strings.ToUpper(f.Text[:1]), f.Text[1:])
		p.Line("")
	}
	id := ""
	if r.ClusterID != "" {
		id = " (" + r.ClusterID + ")"
	}
	p.Line("Cluster %s%s: %s.", r.Cluster, id, r.State)
	if len(r.Members) > 0 {
		t := term.NewTable("name", "role", "answers", "version", ">db", "+>in use", ">quota", "+>revision",
			">lag", "+hash", "certificate")
		for _, m := range r.Members {
			t.Row(m.Label(), m.Role, m.Status(), m.Version,
				command.SizeOrNothing(m.DBSize), command.SizeOrNothing(m.DBInUse),
				command.SizeOrNothing(m.Quota), m.Number(uint64(max(m.Revision, 0))), m.Number(m.Lag), m.Hash,
				m.Certificate(now))
		}
		p.Line("")
		p.Table(t)
	}
	if r.Compared != nil {
		p.Line("")
		r.Compared.printAge(p, now)
	}
	if r.Backup != nil {
		p.Line("")
		p.Line("Backups in %s: %s.", r.Backup.Store, r.Backup.text(now))
	}
	command.StandbyLine(p, r.Standby, now)
	if r.NotChecked != "" && len(r.Members) > 0 {
		p.Line("")
		p.Line("Not checked: %s.", r.NotChecked)
	}
	// Where the store lies is the operator's choice. It is remarked below, but is no problem.
	if !slices.ContainsFunc(r.Findings, func(f health.Finding) bool { return f.Kind != health.StoreShared }) {
		p.Line("")
		p.Line("No problems found.")
	}
}

func (b *backupReport) text(now time.Time) string {
	if b.Newest.IsZero() {
		return "none"
	}
	text := fmt.Sprintf("the newest is %s old (revision %d)", term.Age(now.Sub(b.Newest)), b.NewestRevision)
	if !b.Recorded.IsZero() {
		text += fmt.Sprintf(", recorded through %s ago (revision %d)", term.Age(now.Sub(b.Recorded)),
			b.RecordedTo)
	}
	if !b.LastVerified.IsZero() {
		result := "verified"
		if !b.VerifiedSuccess {
			result = "found damaged"
		}
		text += fmt.Sprintf(", %s %s ago (revision %d)", result, term.Age(now.Sub(b.LastVerified)),
			b.VerifiedTo)
	}
	if !b.Drilled.IsZero() {
		text += fmt.Sprintf(", restored by a drill %s ago in %s", term.Age(now.Sub(b.Drilled)),
			term.Seconds(b.RestoreSeconds))
	}
	return text
}

// comparison says which data of the members were compared. A difference is a finding.
type comparison struct {
	Members  int       `json:"members"`
	Revision int64     `json:"revision"`
	Behind   int64     `json:"revisions_behind"`
	Fresh    bool      `json:"fresh"`
	Time     time.Time `json:"time"` // the hashes are no newer
}

// comparisonOf returns nil unless two members were compared.
func comparisonOf(v *probe.View) *comparison {
	c := &comparison{Fresh: !v.Kept, Time: v.HashedAt.UTC().Truncate(time.Millisecond)}
	if c.Members, c.Revision = v.Compared(); c.Members < 2 {
		return nil
	}
	for _, a := range v.Answers {
		if a.Hash != nil && a.Hash.Revision == c.Revision {
			c.Behind = max(c.Behind, a.Revision-c.Revision)
		}
	}
	return c
}

func (c *comparison) printAge(p *term.Page, now time.Time) {
	age := term.Age(now.Sub(c.Time))
	if c.Fresh {
		p.Line("Data of %d members compared %s ago, at revision %d.", c.Members, age, c.Revision)
		return
	}
	p.Line("Data of %d members compared as of a compaction at least %s ago, at revision %d (%d behind).",
		c.Members, age, c.Revision, c.Behind)
}

// drawEvery is how often --watch examines the cluster.
const drawEvery = 2 * time.Second

// watchHealth draws the report until the person quits.
func watchHealth(ctx context.Context, s *command.Call, k *checkup.Checkup) error {
	err := live.Show(ctx, s.Stdin, s.Stdout, func(ctx context.Context, draw func(live.Frame)) error {
		draw(live.Frame{Title: "waiting for the members ..."})
		w, tick := checkup.NewWatch(k), time.NewTicker(drawEvery)
		defer tick.Stop()
		for {
			survey, cancel := s.SurveyContext(ctx)
			in, err := w.Next(survey)
			cancel()
			if err != nil {
				return err
			}
			outlook := recovery.Outlook{Helps: recovery.Helps(in, health.Judge(in))}
			draw(healthFrame(s, newHealthReport(s.Session, k.Cluster.Name, in, outlook)))
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-tick.C:
			}
		}
	})
	if errors.Is(err, live.ErrQuit) {
		return nil
	}
	return err
}

// healthFrame has an item for each finding.
func healthFrame(c *command.Call, r healthReport) live.Frame {
	p := c.Page()
	r.printState(p, r.Time)
	p.Line("")
	frame := live.Frame{Title: command.WatchTitle(r.Time, drawEvery), Text: p.String()}
	seen := map[string]int{} // a member can have several findings of one kind
	for _, f := range r.Findings {
		details, key := c.Page(), fmt.Sprintf("%s %s", f.Kind, f.Member)
		command.PrintFindingDetails(details, f)
		seen[key]++
		frame.Items = append(frame.Items, live.Item{
			Key: fmt.Sprintf("%s %d", key, seen[key]), Summary: term.Clean(command.FindingTitle(f)),
			Details: details.String(),
		})
	}
	return frame
}

// A subject is a cluster that health judges.
type subject struct {
	*session.Session
	name string // "" for that of the configuration
}

// subjects returns the cluster that the user has selected, or else all that this machine knows.
func subjects(s *command.Call) (all []subject, _ error) {
	for _, t := range targets(s) {
		one, err := s.For(t)
		if err != nil {
			return nil, err
		}
		all = append(all, subject{one, t.Cluster})
		if s.Config.Store == "" && len(s.Config.Clusters) == 1 { // no repository tells them apart by name
			all[len(all)-1].name = t.Etcd
		}
	}
	if len(all) == 0 {
		return []subject{{Session: s.Session}}, nil
	}
	return all, nil
}

// targets returns nil if the session means one cluster already.
func targets(s *command.Call) (all []session.Target) {
	cfg := s.Config
	if s.HasSelector() || len(cfg.Clusters) == 1 && len(cfg.Clusters[0].Endpoints) > 0 {
		return nil
	}
	m := s.Machine()
	if len(cfg.Clusters) > 1 {
		for i := range cfg.Clusters {
			cl := &cfg.Clusters[i]
			t, e := session.Target{Cluster: cl.Name}, cfg.EtcdOf(cl, m)
			switch {
			case e != nil:
				t.Etcd = e.Name
			case cl.Secondary != "" && len(cl.Endpoints) == 0 && !cl.IsJanitor():
				s.Note("cluster %s is not checked: it has no endpoints, and this machine has no %s", cl.Name,
					cl.Secondary)
				continue
			}
			all = append(all, t)
		}
		return all
	}
	primary := m.PrimaryEtcd()
	if primary == nil {
		return nil // the command asks for --etcd
	}
	all = []session.Target{{Etcd: primary.Name}}
	if cfg.Store == "" { // else the backups would be compared with each of them
		for _, e := range m.Beside(primary) {
			all = append(all, session.Target{Etcd: e.Name})
		}
	}
	return all
}

// An examination is the result for one subject.
type examination struct {
	report healthReport
	now    time.Time
	// unanswered says that no member answers, or that members of different clusters do.
	unanswered error
}

type examinations []examination

// examineAll asks all clusters at once, so that one which is down does not delay the others.
func (o *healthOptions) examineAll(ctx context.Context, s *command.Call) (examinations, error) {
	clusters, err := subjects(s)
	if err != nil {
		return nil, err
	}
	all := make(examinations, len(clusters))
	var g errgroup.Group
	for i, c := range clusters {
		g.Go(func() error {
			k, err := examiner.NewCheckup(c.Session)
			if err != nil {
				return err
			}
			in, err := o.examineOnce(ctx, c.Session, k)
			if err != nil {
				return err
			}
			addSetAside(ctx, clusters, i, k, &in)
			outlook := examiner.Foresee(ctx, c.Session, k, &in)
			all[i].report = newHealthReport(c.Session, cmp.Or(c.name, k.Cluster.Name), in, outlook)
			all[i].now = in.Now
			if !in.View.Unasked {
				_, all[i].unanswered = in.View.OneCluster()
			}
			if fail.ExitCode(all[i].unanswered) == fail.Failed &&
				slices.ContainsFunc(in.View.Answers, lacksQuorum) {
				all[i].unanswered = nil
			}
			found := all[i].report.Findings
			if all[i].unanswered != nil && len(found) > 0 && found[0].Cause != "" {
				all[i].unanswered = fail.Hint(all[i].unanswered, found[0].Next)
			}
			return nil
		})
	}
	return all, g.Wait()
}

// lacksQuorum reports whether a member runs, and cannot check the password: a finding, and no failure.
func lacksQuorum(a probe.Answer) bool { return errors.Is(a.AuthErr, probe.ErrLoginQuorum) }

// answer prints all clusters, and returns the result of the worst. In JSON, the first one keeps the fields
// that it has alone.
func (all examinations) answer(s *command.Call) error {
	whole := all[0].report
	findings, unanswered := slices.Clone(whole.Findings), all[0].unanswered
	for _, e := range all[1:] {
		whole.Others, findings = append(whole.Others, e.report), append(findings, e.report.Findings...)
		unanswered = cmp.Or(unanswered, e.unanswered)
	}
	whole.Verdict = health.Worst(findings)
	err := s.Answer(whole, func(p *term.Page) {
		for i, e := range all {
			if i > 0 {
				p.Line("")
			}
			e.report.printReport(p, e.now)
		}
	})
	switch {
	case err != nil:
		return err
	case unanswered != nil:
		return session.Answered(unanswered)
	case whole.Verdict == health.Info:
		return nil
	}
	if f, ok := health.Unstored(findings); ok {
		return session.Wanting(hint.F("%s; %s", f.Text, f.Next), "%s", tally(findings))
	}
	worst := slices.IndexFunc(findings, func(f health.Finding) bool { return f.Severity == whole.Verdict })
	return session.Wanting(findings[worst].Next, "%s", tally(findings))
}
