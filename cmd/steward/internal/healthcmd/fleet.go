package healthcmd

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// Fleet returns `steward fleet`.
func Fleet() *command.Spec {
	return &command.Spec{
		Name: "fleet", Summary: "show every cluster in a store, the worst first",
		Help: `Reads only the store, up to three directories deep. --cluster shows all findings of one cluster.
Exits with 3 if a cluster is critical, has a warning or cannot be read, and if there is none.`,
		Details: `BACKUP is the age of the last proven backup, RECORDED that of the last moment in the change log,
WINDOW the length of the newest range in which any moment can be restored, and DRILL the age of the last
drill. FOUND counts warnings and critical findings, including those that the daemons have published. A cluster
is "unpinned" if no problem is known, but this machine has no pins with which to check who wrote its backups.`,
		Examples: []string{
			"steward fleet --store s3://backups",
			"steward fleet --store s3://backups --cluster prod-eu",
		},
		Uses: command.Store | command.Azure,
		Run:  showFleet,
	}
}

func showFleet(ctx context.Context, s *command.Call) error {
	st, err := s.OpenStore(ctx)
	if err != nil {
		return err
	}
	o := checkup.FleetOptions{
		Store: st, Trust: s.TrustPolicy, Only: s.Typed(session.Cluster),
		Progress: func(done, total int) { s.Bars.UpdateCount("clusters", done, total) },
	}
	if s.Config.Path() != "" && s.Value(session.Store) == "" {
		o.Expected = namedClusters(s.Config)
	}
	rows, err := checkup.ReadFleet(ctx, o)
	if err != nil {
		return err
	}
	err = s.Answer(map[string]any{"store": st.String(), "clusters": rows}, func(p *term.Page) {
		fleetTable(p, rows, p.Wide || o.Only != "", time.Now())
	})
	switch {
	case err != nil:
		return err
	case len(rows) == 0 && o.Only != "":
		return session.Wanting("omit --cluster to see all clusters", "cluster %q not found in %s", o.Only, st)
	case len(rows) == 0:
		return session.Wanting(hint.F("check --store ({steward config show})"), "no clusters found in %s", st)
	case !rows[0].State.Wanting():
		return nil
	}
	advice := hint.F("for all of its findings, add --cluster %s", term.ShellWord(path.Base(rows[0].Cluster)))
	if o.Only != "" {
		advice = hint.F("for the next commands, on one of its masters: {steward health}").Elsewhere()
	}
	isFine := func(r checkup.FleetRow) bool { return !r.State.Wanting() }
	n := len(slices.DeleteFunc(slices.Clone(rows), isFine))
	return session.Wanting(advice, "%s attention; the worst is %s", term.Counted(n, "cluster needs", "clusters need"),
		rows[0].Cluster)
}

// namedClusters returns the clusters that the configuration file lists.
func namedClusters(cfg *config.Config) (names []string) {
	for _, f := range cfg.Effective() {
		isName := strings.HasPrefix(f.Field, "clusters[") && strings.HasSuffix(f.Field, "].name")
		if isName && strings.HasPrefix(f.From, cfg.Path()+":") {
			names = append(names, f.Value)
		}
	}
	return names
}

// fleetTable prints the rows, and below them all findings or the worst one of each wanting cluster.
func fleetTable(p *term.Page, rows []checkup.FleetRow, allFindings bool, now time.Time) {
	if len(rows) == 0 {
		return
	}
	t := term.NewTable("cluster", "state", ">backup", "+>revision", "+signed by", "+verified", ">recorded",
		">window", ">drill", ">found", ">size", "+daemons")
	count, unpinned := map[checkup.FleetState]int{}, 0
	for _, r := range rows {
		if count[r.State]++; !r.Pinned && r.Backup != nil {
			unpinned++
		}
		t.Row(fleetCells(r, now)...)
		for i, f := range r.Findings {
			if allFindings || i == 0 && r.State.Wanting() {
				t.Note(r.Cluster, findingLine(f))
			}
		}
	}
	p.Table(t)
	var parts []string
	for _, state := range checkup.FleetStates() {
		if count[state] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", count[state], state))
		}
	}
	p.Line("")
	p.Line("%s: %s", term.Counted(len(rows), "cluster", "clusters"), strings.Join(parts, ", "))
	if unpinned > 0 {
		p.Line("No pinned key vouches for %s: anyone who can write to the store could",
			term.Counted(unpinned, "cluster", "clusters"))
		p.Line("have made those rows. Set trust.operators or trust.hosts (docs/monitoring/README.md).")
	}
}

func fleetCells(r checkup.FleetRow, now time.Time) []any {
	backup, revision, signed, verified := "-", "-", "-", "-"
	recorded, window, drill, size := "-", "-", "-", "-"
	if b := r.Backup; b != nil {
		backup, revision, signed = term.Age(now.Sub(b.Time)), fmt.Sprint(b.Revision), b.Signed.String()
		verified = command.LastVerified(r.Verified, b.Confirmation, now)
	}
	if !r.Recorded.IsZero() {
		recorded = term.Age(now.Sub(r.Recorded))
	}
	if !r.WindowFrom.IsZero() {
		window = term.Age(r.WindowUntil.Sub(r.WindowFrom))
	}
	if r.Drill != nil {
		if drill = term.Age(now.Sub(r.Drill.At)); !r.Drill.OK {
			drill = "FAILED"
		}
	}
	if r.Objects > 0 {
		size = term.Bytes(r.Bytes)
	}
	found := 0
	for _, f := range r.Findings {
		if f.Severity > health.Info {
			found++
		}
	}
	return []any{
		r.Cluster, r.State, backup, revision, signed, verified, recorded, window, drill, found, size,
		strings.Join(r.Daemons, ","),
	}
}

func findingLine(f checkup.FleetFinding) string {
	text := f.Text
	if f.Member != "" {
		text = f.Member + ": " + text
	}
	if f.Host != "" {
		return fmt.Sprintf("%s (%s, reported by %s)", text, f.Severity, f.Host)
	}
	return fmt.Sprintf("%s (%s)", text, f.Severity)
}
