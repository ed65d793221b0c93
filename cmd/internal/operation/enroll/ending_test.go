package enroll

import (
	"strings"
	"testing"

	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

const (
	testCard = "# RECOVERY CARD\n" + "# a\n# b\n# c\n# d\n# e\n# f\n# g\n# h\n# i\n# j\n# k\n# l\n# m\n" +
		"# n\n# o\n# p\n# q\n# r\n# s\n# t\n# u\n# v\n# w\n# its last line\n"
	testCode = "PHNM-KF04-PN1E-6RPJ-PSQ0-R45H"
)

// firstMaster returns a run that has just set up the first master.
func firstMaster(store string) *setupRun {
	cl := config.Cluster{}
	cl.Snapshot.Schedule = "0 */6 * * *"
	cl.Snapshot.Timezone = "UTC"
	cfg := &config.Config{Clusters: []config.Cluster{cl}}
	u := &setupRun{
		Session: session.New(session.Env{}).With(cfg),
		result: Result{
			Changed: true, Store: store, Cluster: "main", Backup: "01MB5XSVS02DVRH3KGPCPFWB31", Revision: 1,
			Recipients: []string{"age1" + strings.Repeat("q", 58)}, Identity: setup.DefaultIdentity,
			Join: "steward setup --join --store " + store + " --s3-endpoint https://s3.example.org:9000",
			Code: testCode, Card: testCard, Masters: []trust.Pin{{Host: "m1"}},
			Retention: retentionResult{Policy: strings.Repeat("7 daily, ", 10)},
		},
	}
	u.result.hosts.Masters = u.result.Masters
	return u
}

// lastScreen returns what a terminal of 80 by 24 still shows above the shell's prompt, and a number of other
// lines.
func lastScreen(t *testing.T, u *setupRun, below int) string {
	t.Helper()
	p := u.Page()
	p.Width = 80
	u.printOnTerminal(p)
	lines := strings.Split(strings.TrimSuffix(p.String(), "\n"), "\n")
	first := len(lines)
	for rows := 1 + below; first > 0; first-- {
		rows += max(1, (len(lines[first-1])+79)/80)
		if rows > 24 {
			break
		}
	}
	return strings.Join(lines[first:], "\n")
}

func TestLastScreenHasWhatToKeep(t *testing.T) {
	const move, newCode = "Move " + setup.DefaultIdentity, "Join code: " + testCode
	for name, c := range map[string]struct {
		change func(*setupRun)
		want   []string
	}{
		"first master": {func(*setupRun) {}, []string{move, newCode}},
		"typed twice": {func(u *setupRun) {
			u.result.Changed = false
			u.result.Code = ""
		}, []string{move, "steward setup --new-code"}},
		"everything at once": {func(u *setupRun) {
			r := &u.result
			r.Masters = make([]trust.Pin, 9)
			r.hosts.Masters = r.Masters[:7]
			r.hosts.Janitors = r.Masters[7:]
			r.Retention = retentionResult{Problem: "denied", Command: hint.Plain(r.Join), where: "elsewhere"}
			r.Secondaries = []secondaryResult{{Etcd: "events"}}
			r.leavesOut = true
		}, []string{move, newCode, "NOT IN THE BACKUPS"}},
	} {
		for _, store := range []string{"s3://backups/prod", "s3://" + strings.Repeat("long-name/", 30)} {
			u := firstMaster(store)
			c.change(u)
			screen := lastScreen(t, u, 4) // the error of a history that is not proven
			for _, want := range append(c.want, "You must keep", "steward setup --card", u.result.Join) {
				if !strings.Contains(screen, want) {
					t.Errorf("%s: the last screen lacks %q:\n%s", name, want, screen)
				}
			}
		}
	}
}

// TestLaterRunsAreShort: a join or a changed setting prints neither the card nor the list of things to keep,
// but every warning.
func TestLaterRunsAreShort(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*setupRun)
		want   string
	}{
		"join":     {func(u *setupRun) { u.options.Join = true }, "steward setup --pin"},
		"heal":     {func(u *setupRun) { u.answers.Heal = new(true) }, "Healing:  on"},
		"setting":  {func(*setupRun) {}, "steward setup --card"},
		"identity": {func(u *setupRun) { u.result.Identity = setup.DefaultIdentity }, "Move the identity"},
		"CA key":   {func(u *setupRun) { u.options.Join, u.result.leavesOut = true, true }, "NOT IN THE BACKUPS"},
		"prune":    {func(u *setupRun) { u.result.Retention.Problem = "denied" }, "not removed yet: denied"},
	} {
		u := firstMaster("s3://backups/prod")
		u.result.Identity, u.result.Code = "", ""
		c.change(u)
		screen := lastScreen(t, u, 12)
		if !strings.HasPrefix(screen, "\nchanged: ") || !strings.Contains(screen, c.want) {
			t.Errorf("%s: want at most 11 lines, with %q:\n%s", name, c.want, screen)
		}
	}
}

func TestLastScreenHasTheProof(t *testing.T) {
	screen := lastScreen(t, firstMaster("s3://backups/prod"), 0)
	if !strings.Contains(screen, "revision 1, proven") {
		t.Errorf("the proof has scrolled away:\n%s", screen)
	}
}

// TestCardEndsAPipe protects scripts that cut the card from its first line to the end of the output.
func TestCardEndsAPipe(t *testing.T) {
	p := new(term.Page)
	firstMaster("/srv/backups").printInPipe(p)
	if !strings.HasSuffix(p.String(), "\n"+testCard) || !strings.Contains(p.String(), "\nJoin code: "+testCode) {
		t.Errorf("want the code, and the card last:\n%s", p)
	}
}
