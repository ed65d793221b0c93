package release

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// newerCommands are run in this order. The restores print what they have chosen.
var newerCommands = [][2]string{
	{"list", `steward backup list`},
	{"newest", `steward keys get /golden --print-value-only`},
	{"older", `steward restore data-dir --id "$OLDER" --data-dir "$PWD/again" --single --name m1 --dry-run \
		--initial-advertise-peer-urls http://127.0.0.1:2380 --owner "$(id -u):$(id -g)" >&2`},
	{"kit", `steward restore kit --host m1 --to kit --dry-run >&2`},
	// One segment is damaged on purpose, so its line and the exit code are left out.
	{"copy", `rm -rf second; mkdir second; { steward backup copy --to second || true; } > copied
		sed '/\.chg\./d' copied >&2; test "$(grep -cE '^7 copied|^copied 1 node kit' copied)" = 2`},
	{"rekey", `rm -rf third; mkdir third
		{ steward backup rekey --to third --recipient "$RECIPIENT" || true; } > rekeyed
		sed '/\.chg\./d' rekeyed >&2; test "$(grep -cE '^(backups +7|node kits +1) ' rekeyed)" = 2`},
	{"compact", `steward backup compact --recipient "$RECIPIENT" --dry-run >&2`},
	{"verify", `STEWARD_IDENTITY= steward backup verify --all`},
	{"prune", `steward backup prune --keep-last 1 --allow-large --yes >&2`},
	{"create", `steward backup create --recipient "$RECIPIENT" >&2`},
}

// newerCodes are the exit codes besides a refusal's: that of a verification's report, and of two scripts.
var newerCodes = map[string]string{"verify": "3", "copy": "1", "rekey": "1"}

// ofHistory are the commands that need to know which history counts.
const ofHistory = "newest compact verify prune"

// newerKinds has for each kind the pattern of a key, and the commands that a newer version stops. All others
// must succeed. In a key, ID is the live cluster, NEW its timeline, LAST its backup, and OLD the timeline
// before.
var newerKinds = map[string]struct{ key, stops string }{
	"repository": {"repository.json", "copy rekey compact prune create"},
	"snapshot":   {"NEW/snapshots/*/*.json", ofHistory + " copy rekey"},
	"successor":  {"successors/ID.json", ofHistory + " rekey"},
	"signers":    {"signers/00000002.json", "newest older kit rekey compact verify prune"},
	"kit":        {"kits/m1/*.json", "kit copy rekey verify"},
	"prune":      {"plans/prune-01MBJ26KS23PY0093CWWVGBKHD.json", "verify prune"},
	"policy":     {"coordination/retention/policies/m1.json", "verify prune"},
	"lease":      {"coordination/prune.lease.json", "prune"},
	"recorded":   {"coordination/recorded/NEW.json", ofHistory},

	"origin":      {"coordination/history/NEW.origin.json", ofHistory},
	"accepted":    {"coordination/history/NEW.accepted.json", ofHistory},
	"restored":    {"coordination/history/NEW.restored.json", ofHistory},
	"members":     {"coordination/history/NEW.members.json", ofHistory},
	"files":       {"coordination/history/NEW.files.json", ofHistory},
	"imported":    {"coordination/history/NEW.imported.json", ofHistory},
	"rolled-back": {"coordination/history/ID.rolled-back.json", ofHistory},
	"stray":       {"coordination/history/stray.json", ofHistory},
	"compared":    {"coordination/history/compared.json", ofHistory},
	"archive":     {"coordination/history/a2c417ed00000000-1.archive.json", "verify prune"},
	"dates":       {"coordination/history/a2c417ed00000000-1.dates.json", "verify prune"},
	"sample":      {"coordination/history/NEW.sample.json", "verify"},
	"end-sample":  {"coordination/history/NEW.end-sample.json", "verify"},
	"doubts":      {"coordination/history/NEW.doubts.json", "verify prune"},
	"users":       {"coordination/history/NEW.users.json", "verify"},
	"losses":      {"coordination/history/OLD.losses.json", "verify"},
	"safety":      {"coordination/history/*.safety.json", "verify"},

	"verified-ranges": {"coordination/verified/changes/OLD/*.json", "verify prune"},
	"drills":          {"coordination/drills/*.json", "verify prune"},
	"identity-checks": {"coordination/identities/*.json", "verify prune"},
	"pause":           {"coordination/pause.json", "verify"},
	"notified":        {"coordination/notified.json", "verify"},
	"rekey":           {"coordination/rekey.json", "verify"},

	"verification": {"coordination/verified/LAST.json", ""},
	"roster":       {"coordination/roster.json", ""},
	"plan":         {"coordination/plans/member-add-2b200a47c19ac2b8/plan.json", ""},
	"plan-state":   {"coordination/plans/member-add-2b200a47c19ac2b8/state.json", ""},
	"plan-secret":  {"coordination/plans/member-add-2b200a47c19ac2b8/secret.json", ""},
	"plan-open":    {"coordination/plans/open.json", ""},
	"keep":         {"coordination/snapshots/*.json", ""},
	"pruned":       {"coordination/pruned/*.json", ""},
	"audit":        {"audit/*/01MBJ25WP1V6MKEBS3JGF52R00.json", ""},
	"daemon":       {"coordination/daemons/m1.json", ""},
	"findings":     {"coordination/findings/m1.json", ""},
	"settings":     {"coordination/settings/m1.json", ""},
	"retention":    {"coordination/retention/applied.json", ""},
	"summary":      {"coordination/summary.json", ""},
	"copied":       {"coordination/copied.json", ""},
	"clock":        {"coordination/clock.json", ""},
}

var (
	// newerReplaced are the kinds that any program may replace, or remove by the date in their name.
	newerReplaced = []string{"retention", "summary", "clock", "keep", "pruned"}
	// newerUnsigned are those whose version counts without a signature.
	newerUnsigned = []string{"repository", "lease"}
)

// A newerSite is a golden repository, in which a restored cluster that still runs has one backup.
type newerSite struct {
	*shell
	names *strings.Replacer
	host  repotest.Host
}

func newNewerSite(t *testing.T) newerSite {
	s, host := unpackGolden(t, "testdata/golden/6fd4f2e9.tar.gz"), repotest.NewHost(t, "m1")
	s.run(`rm -r store forked indexed abandoned plain rekeyed; mv noted store
		sed -i "s|\]}|, \"$1\"], hosts: [\"$1\"]}|" steward.yaml
		steward restore data-dir --data-dir "$PWD/restored" --single --name m1 --yes \
			--initial-advertise-peer-urls http://127.0.0.1:2380 --owner "$(id -u):$(id -g)"`, host.Pin().String())
	etcd := lab.StartEtcdOn(t, "3.6", s.dir+"/restored")
	const old, older = "63498c834b0c57c7-1", "01MBJ27RR53CWWVVYG9PRNFYS4"
	s.env = append(s.env, "ETCDCTL_ENDPOINTS="+etcd.Client(t).Endpoints()[0], "OLDER="+older,
		"RECIPIENT="+s.run(`jq -j '.object.recipients[0]' store/main/kits/m1/*.json`))
	timeline, last, _ := strings.Cut(
		s.run(`steward backup create --recipient "$RECIPIENT" -o json | jq -j '.timeline + " " + .id'`), " ")
	s.run(`mv store pristine`)
	id, _, _ := strings.Cut(timeline, "-")
	return newerSite{s, strings.NewReplacer("NEW", timeline, "LAST", last, "OLD", old, "ID.", id+"."), host}
}

var (
	sealLines   = regexp.MustCompile(`(?m)^  "signature": .*\n`)
	damageWords = regexp.MustCompile(`\bBAD\b|document is damaged|damaged or missing|backup-damaged`)
	formatLine  = regexp.MustCompile(`(?m)^  "format": .*\n`)
)

// put stores a document in a fresh repository. It has the fields of the one that it replaces.
func (s newerSite) put(pattern, format string, added bool, by *trust.Signer) (key, doc string) {
	s.run(`rm -rf store cache plans state/*.json; cp -a pristine store`)
	root := s.dir + "/store/main/"
	key = s.names.Replace(pattern)
	doc = "{\n  \"format\": \"\",\n  \"checksum\": \"sha256:" + strings.Repeat("0", 64) + "\"\n}\n"
	if found, _ := filepath.Glob(root + key); len(found) > 0 {
		key, doc = strings.TrimPrefix(found[0], root), sealLines.ReplaceAllString(read(s.t, found[0]), "")
	}
	head := fmt.Sprintf("  \"format\": \"etcd-steward/%s\",\n", format)
	if added {
		head += "  \"added\": true,\n"
	}
	docs := &object.Documents{Cluster: "main"}
	signed, err := docs.Sign(key, []byte(formatLine.ReplaceAllString(doc, head)), by)
	if strings.Contains(key, "*") {
		s.t.Fatalf("no document matches %s", key)
	}
	err = cmp.Or(err, os.MkdirAll(filepath.Dir(root+key), 0o700), os.WriteFile(root+key, signed, 0o600))
	if err != nil {
		s.t.Fatal(err)
	}
	return key, string(signed)
}

// outcomes returns for each command whether it has failed, and the restored value.
func (s newerSite) outcomes() (all []string) {
	for _, c := range newerCommands {
		out, _, err := s.try(c[1])
		if c[0] != "newest" {
			out = ""
		}
		all = append(all, fmt.Sprintln(c[0], err, out))
	}
	return all
}

// TestNewerVersions raises the version of each kind of document that the code writes, and adds a field.
func TestNewerVersions(t *testing.T) {
	t.Parallel()
	known := map[string]int{}
	for _, format := range writtenFormats(t) {
		kind, number, _ := strings.Cut(format, "/")
		version, _ := strconv.Atoi(number)
		known[kind] = max(known[kind], version)
	}
	delete(known, "changes") // no documents; see their packages
	delete(known, "index")
	site, stranger := newNewerSite(t), repotest.NewHost(t, "m1")
	site.run(`cp -a pristine store`)
	usual, value := site.outcomes(), site.run(newerCommands[1][1])
	for _, kind := range slices.Sorted(maps.Keys(known)) {
		t.Run(kind, func(t *testing.T) {
			s, want := site, newerKinds[kind]
			if s.shell = (&shell{t, site.dir, site.env}); want.key == "" {
				t.Fatal("newerKinds lacks this kind")
			}
			today, next := fmt.Sprintf("%s/%d", kind, known[kind]), fmt.Sprintf("%s/%d", kind, known[kind]+1)
			if doc, _ := object.Seal(kind, known[kind], map[string]int{"n": 1}); object.Newer(doc) != nil {
				t.Errorf("package object does not know %s", today)
			}
			key, doc := s.put(want.key, next, true, s.host.Signer)
			for _, c := range newerCommands {
				out, problems, err := s.try(c[1])
				isNamed := strings.Contains(problems, key) && strings.Contains(problems, next) &&
					strings.Contains(problems, fmt.Sprintf("version %d): upgrade steward", known[kind]))
				switch stops := slices.Contains(strings.Fields(want.stops), c[0]); {
				case stops != (err != nil), stops && !isNamed, c[0] == "newest" && !stops && out != value:
					t.Errorf("%s should stop: %t; got %v\n%s", c[0], stops, err, problems)
				case damageWords.MatchString(out + problems):
					t.Errorf("%s reports damage:\n%s%s", c[0], out, problems)
				case stops && err.Error() != "exit status 4" && err.Error() != "exit status "+newerCodes[c[0]]:
					t.Errorf("%s ends with %v:\n%s", c[0], err, problems)
				}
			}
			now, _ := os.ReadFile(s.dir + "/store/main/" + key)
			if string(now) != doc && !slices.Contains(newerReplaced, kind) {
				t.Errorf("%s was replaced or removed", key)
			}
			if want.stops == "" || slices.Contains(newerUnsigned, kind) {
				return
			}
			s.put(want.key, next, true, stranger.Signer)
			if got := s.outcomes(); !slices.Equal(got, usual) {
				s.put(want.key, today, false, stranger.Signer)
				if same := s.outcomes(); !slices.Equal(got, same) {
					t.Errorf("from a stranger, %s gives\n%sbut %s\n%s", next, got, today, same)
				}
			}
		})
	}
}
