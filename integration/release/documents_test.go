package release

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/plan"
	"etcd-steward/restore/cluster"
)

// goldenReaders has, for every format, a function that reads it as the programs do, and a jq expression that
// is true for the result. $revision is the last one of the file values. Nothing depends on today's date.
var goldenReaders = map[string]struct {
	read func(g *golden) any
	want string
}{
	"repository/1": {func(g *golden) any {
		id, _ := g.repo.Identity()
		return id
	}, `.cluster == "main" and (.cluster_id | test("^[0-9a-f]{16}$"))`},
	"snapshot/1": {readManifests, `length == 3 and all(.object.recipients | length == 1) and
		map(.made_from != null) == [false, false, true] and .[2].database.keys == 1`},
	"changes/1": {readSegments, `.E >= 7 and .T > 0 and .L > 0 and .P > 0 and .A > 0`},
	"successor/1": {func(g *golden) any {
		all, _, _, err := g.repo.Successors(g.t.Context())
		return g.must(all, err)
	}, `length == 1 and .[0].host == "m1" and .[0].revision == $revision`},
	"signers/1": {readSigners, `.state == "trusted" and .host == "m1"`},
	"kit/1":     {func(g *golden) any { return readKit(g, g.repo) }, `.host == "m1" and .original == null`},
	"kit/2": {func(g *golden) any {
		g.run(`export STEWARD_STORE=$PWD/rekeyed STEWARD_IDENTITY=$PWD/rekeyed.txt
			steward restore kit --host m1 --to kit2 --yes
			cmp etcd.yaml kit2/etc/kubernetes/manifests/etcd.yaml`)
		return readKit(g, g.openRepo("rekeyed"))
	}, `(.original | @base64d | fromjson) as $o | $o.sha256 == .sha256 and $o.object != .object`},
	"rekey/1": {repeatRekey, `.value == "last" and .intent.from.cluster == "main"`},
	"prune/1": {func(g *golden) any {
		id := strings.TrimPrefix(g.nameOf("prune/1"), "prune-")
		return g.must(retention.PrunePlansOf(g.repo).Read(g.t.Context(), id))
	}, `.host == "m1" and (.remove | map([.revision, (.keys | length)])) == [[1, 2]] and (.keep | length) == 3`},
	"pruned/1": {func(g *golden) any {
		unfinished := g.must(retention.PrunePlansOf(g.repo).Unfinished(g.t.Context()))
		return []any{g.unseal("pruned/1", &retention.Pruned{}), unfinished}
	}, `.[0].gone == 1 and .[0].bytes > 0 and .[1] == null`},
	"verification/1": {func(g *golden) any {
		v, _, err := g.repo.Marks().Verification(g.t.Context(), g.newest().ID)
		return g.must(v, err)
	}, `.ok and .level == "deep" and .signed.host == "m1"`},
	"verified-ranges/1": {func(g *golden) any {
		return g.must(g.repo.Marks().VerifiedRanges(g.t.Context(), g.newest().Timeline))
	}, `all(.ok and .host == "m1") and (map(.last) | max) == $revision`},
	// The open plan's lock in etcd is a further revision, which only the marks of some releases include.
	"recorded/1": {func(g *golden) any {
		rec, _, err := g.repo.Marks().LatestRecorded(g.t.Context())
		return g.must(rec, err)
	}, `.through == $revision + (if .steward | IN("c51bd0c4", "0.5.0", "0.6.0") then 1 else 0 end) and .host == "m1"`},
	"sample/1":      {func(g *golden) any { return revisionsWith(g, timeline.FactSampled) }, `. == [2, 3]`},
	"end-sample/1":  {func(g *golden) any { return revisionsWith(g, timeline.FactRecord) }, `. == [3]`},
	"retention/1":   {func(g *golden) any { return g.unseal("retention/1", new(any)) }, `.at | startswith("20")`},
	"plan/2":        {readPlan, `.kind == "member-add" and .authenticated`},
	"plan-state/2":  {readPlan, `.phase == "open" and (.events | length) > 0 and .authenticated`},
	"plan-open/2":   {readPlan, `.id == $plan`}, // the command has no other way to find it
	"plan-secret/2": {readPlanSecret, `. == true`},
	"lease/1": {func(g *golden) any {
		return g.must(coord.PeekLease(g.t.Context(), g.repo.Store(), "coordination/jobs/snapshot.json"))
	}, `.done_by | contains("m1")`},
	"clock/1": {func(g *golden) any { return g.unseal("clock/1", new(any)) }, `.nonce | length > 0`},
	"daemon/1": {
		func(g *golden) any { return g.must(g.repo.Marks().Daemons(g.t.Context())) },
		`.[0].host == "m1" and any(.[0].failing[]; .job == "snapshot" and .error != "")`,
	},
	"findings/1": {func(g *golden) any {
		all, _, err := g.repo.Marks().Findings(g.t.Context())
		return g.must(all, err)
	}, `.[0] | .host == "m1" and .surveys and .records and .findings[0].severity == "critical"`},
	"drills/1": {
		func(g *golden) any { return g.must(g.repo.Marks().Drills(g.t.Context())) },
		`.[0] | .ok and .host == "m1" and .revision == $revision and .keys == 2 and (.phases | length) > 2`,
	},
	"identity-checks/1": {func(g *golden) any {
		return []any{g.must(g.repo.Marks().LastIdentityCheck(g.t.Context())), g.newest().ID}
	}, `.[0].host == "m1" and .[0].snapshot == .[1]`},
	"pause/1": {func(g *golden) any {
		p, err := g.repo.Marks().Pause(g.t.Context())
		return g.must([]any{p, p.Until.Sub(p.At).String()}, err)
	}, `.[0].host == "m1" and .[0].reason == "replacing the disks" and .[1] == "1h0m0s"`},
	"roster/1": {readRoster, `(.hosts | map("\(.host) \(.key)")) == [$host] and (.settings.recipients | length) == 1`},
	"audit/1": {
		func(g *golden) any { return g.must(coord.ReadAudit(g.t.Context(), g.repo.Documents(), 100)) },
		`.entries | all(.problem == null and .signed.state == "trusted" and .entry.user == "root") and
		any(.entry | .command == "backup prune" and .exit == 0 and any(.flags[]; . == "keep-last"))`,
	},
	// Only a daemon reads it: cmd/internal/daemon/notify has TestGoldenLedger.
	"notified/1": {
		func(g *golden) any { return g.unseal("notified/1", new(any)) },
		`any(.problems[]; .open and .seen.m1 != null)`,
	},
	"members/1": {readMembers, `map(.name) == ["m1"]`},
	"losses/1": {func(g *golden) any {
		return g.must(timeline.ReadLosses(g.t.Context(), g.openRepo("noted"), g.newest().Timeline))
	}, `length == 1 and .[0].host == "m1" and .[0].first > 0 and .[0].last >= $revision`},
	"safety/1": {readSafety, `. == [false, false, false, true, false]`},
	"keep/1":   {readKeeps, `length == 1 and .[0].note == "before the upgrade" and .[0].signed.state == "trusted"`},
	"archive/1": {readArchive, `length == 1 and .[0].name == "etcd-2026-01-02.db" and
		(.[0].file_time | startswith("2026-01-02"))`},
	// Only earlier releases read that of an archive. integration/compat has the others.
	"files/1": {func(g *golden) any { return g.unseal("files/1", new(any)) }, `.rank == "aside"`},
	// cmd/internal/pruning has TestGoldenPolicy.
	"policy/1":      {func(g *golden) any { return g.unseal("policy/1", new(any)) }, `.host == "m1" and .prunes`},
	"index/1":       {readIndex, `. == {"with": "indexed", "without": "exit 3"}`},
	"rolled-back/1": {readRollback, `. == {"with": "original", "without": "abandoned"}`},
	// These are of the restore that was rolled back. integration/compat has those of a break.
	"origin/1":   {func(g *golden) any { return g.unseal("origin/1", new(any)) }, `.after | endswith("-1")`},
	"restored/1": {func(g *golden) any { return g.unseal("restored/1", new(any)) }, `.revision > 1e9`},
	authority:    {readAuthority, `. == "golden-ca"`},
}

// revisionsWith returns the revisions at which the next snapshot would be compared with a kind of fact.
func revisionsWith(g *golden, kind timeline.FactKind) any {
	ctx := g.t.Context()
	c, err := g.repo.Catalog(ctx)
	g.must(nil, err)
	h, err := timeline.ReadHistory(ctx, g.repo, c)
	g.must(nil, err)
	past, err := h.SnapshotPast(ctx, h.LastSnapshot(g.newest().Timeline))
	var sampled []int64
	for _, f := range past.Facts {
		if f.Kind == kind {
			sampled = append(sampled, int64(f.Revision))
		}
	}
	return g.must(sampled, err)
}

// readMembers returns the members that a restore point has if its snapshot names none.
func readMembers(g *golden) any {
	bare := &object.Manifest{Timeline: g.newest().Timeline}
	return g.must(timeline.MembersAt(g.t.Context(), g.repo, bare, object.RevisionMax, time.Time{}))
}

// readSafety reports for each backup whether it is a safety backup. The audit log would tell that too.
func readSafety(g *golden) any {
	g.run("rm -rf unaudited; cp -a noted unaudited; rm -r unaudited/main/audit")
	ctx, r := g.t.Context(), g.openRepo("unaudited")
	c, err := r.Catalog(ctx)
	g.must(nil, err)
	var all []any
	for _, e := range c.Backups() {
		m, err := r.Manifest(ctx, e)
		g.must(nil, err)
		all = append(all, g.must(point.UndoRoleOf(ctx, r, m)) == point.BeforeUndo)
	}
	return all
}

func readArchive(g *golden) any {
	r := g.openRepo("noted")
	c, err := r.Catalog(g.t.Context())
	g.must(nil, err)
	archive, err := timeline.ReadArchive(g.t.Context(), r, c)
	g.must(nil, err)
	return archive.Files
}

// readKeeps returns the keeps as they were on the day of the recording.
func readKeeps(g *golden) any {
	return g.must(retention.KeepsInForce(g.t.Context(), g.openRepo("noted").Documents(), g.newest().ID.Time()))
}

// withAndWithout returns the newest value of /golden in a repository, before and after a file is removed.
func withAndWithout(g *golden, store, file string) any {
	get := func() string {
		return g.run(`steward keys get /golden --print-value-only --trust "$(cat host)" --store "$PWD/$1" ||
			printf 'exit %s' $?`, store)
	}
	with := get()
	g.must(nil, os.Remove(file))
	return map[string]string{"with": with, "without": get()}
}

// readIndex compares the index with its segments. It then damages one that the index lets a query skip.
func readIndex(g *golden) any {
	report := g.run(`steward backup verify --all --deep --trust "$(cat host)" --store "$PWD/indexed" 2>&1`)
	if strings.Contains(report, "0-index") {
		g.t.Errorf("the verification objects to the index:\n%s", report)
	}
	g.run(`segments=(indexed/main/*/changes/*/*.chg.zst.age)
		shred --exact --iterations 1 "${segments[1]}"`) // the newest ones are always opened
	return withAndWithout(g, "indexed", g.formats["index/1"])
}

func readRollback(g *golden) any { return withAndWithout(g, "abandoned", g.formats["rolled-back/1"]) }

// authority stands for the objects in ca/, which have no format of steward's.
const authority = "ca"

// TestGoldenDocuments reads every format that a golden repository has.
func TestGoldenDocuments(t *testing.T) {
	t.Parallel()
	for _, archive := range goldenArchives(t) {
		g := openGolden(t, archive)
		for _, format := range slices.Sorted(maps.Keys(g.formats)) {
			t.Run(filepath.Base(archive)+"/"+format, func(t *testing.T) {
				reader := goldenReaders[format]
				if reader.read == nil {
					t.Fatal("goldenReaders lacks this format")
				}
				own := *g
				own.shell = &shell{t, g.dir, g.env}
				own.check(reader.read(&own), reader.want)
			})
		}
	}
}

// A golden is an unpacked golden repository.
type golden struct {
	*shell
	repo *repo.Repo // the daemon's
	// formats has a file of every format, from the daemon's repository if that has one.
	formats map[string]string
}

func openGolden(t *testing.T, archive string) *golden {
	g := &golden{shell: unpackGolden(t, archive), formats: map[string]string{}}
	g.repo = g.openRepo("store")
	g.must(nil, filepath.WalkDir(g.dir, func(file string, _ fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case strings.HasSuffix(file, ".json"):
			var head struct{ Format string }
			err = json.Unmarshal([]byte(read(t, file)), &head)
			g.formats[strings.TrimPrefix(head.Format, "etcd-steward/")] = file
		case strings.HasSuffix(file, ".chg.zst.age") && strings.HasPrefix(file, g.dir+"/store/"),
			strings.HasSuffix(file, ".idx.zst.age"):
			magic, _, _ := bytes.Cut(g.segmentContent(file), []byte("\n"))
			g.formats[strings.TrimPrefix(string(magic), "etcd-steward/")] = file
		case strings.HasSuffix(file, "/ca.key.age"):
			g.formats[authority] = file
		}
		return err
	}))
	return g
}

func (g *golden) must(v any, err error) any {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
	return v
}

// check fails the test unless a jq expression is true for a value.
func (g *golden) check(v any, want string) {
	got, err := json.Marshal(v)
	g.must(nil, err)
	values := strings.Fields(g.text("values"))
	if _, stderr, err := g.try(`jq -en --argjson got "$1" --arg plan "$2" --arg host "$3" \
		--argjson revision "$4" "\$got | $5"`,
		string(got), g.text("plan"), g.text("host"), values[len(values)-2], want); err != nil {
		g.t.Errorf("read %s\nwant %s\n%s", got, want, stderr)
	}
}

// text returns the line in a file of the archive.
func (g *golden) text(name string) string { return strings.TrimSpace(read(g.t, g.dir+"/"+name)) }

// nameOf returns the name of a document in a format, without its directory and extension.
func (g *golden) nameOf(format string) string {
	return strings.TrimSuffix(path.Base(g.formats[format]), ".json")
}

// openRepo opens a repository. Only what its host has signed counts.
func (g *golden) openRepo(dir string) *repo.Repo {
	pin, err := trust.ParsePin(g.text("host"))
	g.must(nil, err)
	policy := &trust.Policy{Ring: &trust.Ring{}}
	policy.Ring.Add(pin, trust.Host|trust.Verifier)
	return g.openBare(dir).Trusting(policy)
}

func (g *golden) identities() []age.Identity {
	ids, err := envelope.ParseIdentities(g.text("identity.txt"))
	g.must(nil, err)
	return ids
}

func (g *golden) catalog() *repo.Catalog {
	c, err := g.repo.Catalog(g.t.Context())
	g.must(nil, err)
	return c
}

func (g *golden) newest() repo.Entry {
	e, _ := g.catalog().Newest()
	return e
}

// unseal decodes a document that the programs only write, or read in unexported functions.
func (g *golden) unseal(format string, v any) any {
	return g.must(v, object.Unseal(path.Dir(format), 1, []byte(read(g.t, g.formats[format])), v))
}

func (g *golden) segmentContent(file string) []byte {
	r, err := changelog.NewUnsealReader(strings.NewReader(read(g.t, file)), true, g.identities())
	g.must(nil, err)
	defer r.Close()
	content, err := io.ReadAll(r)
	g.must(nil, err)
	return content
}

func (g *golden) decrypt(file string, ids ...age.Identity) []byte {
	text := read(g.t, file)
	var in io.Reader = strings.NewReader(text)
	if strings.HasPrefix(text, armor.Header) {
		in = armor.NewReader(in)
	}
	r, err := age.Decrypt(in, ids...)
	g.must(nil, err)
	plain, err := io.ReadAll(r)
	g.must(nil, err)
	return plain
}

func readManifests(g *golden) any {
	var all []any
	for _, e := range g.catalog().Backups() {
		all = append(all, g.must(g.repo.Manifest(g.t.Context(), e)))
	}
	return all
}

// readSegments counts the records of the change log by kind.
func readSegments(g *golden) any {
	counts := map[string]int{}
	for _, s := range g.catalog().SegmentsOf(g.newest().Timeline) {
		d, err := changelog.NewDecoder(bytes.NewReader(g.segmentContent(g.dir+"/store/main/"+s.Key)), 4096)
		g.must(nil, err)
		for r, err := d.Next(); !errors.Is(err, io.EOF); r, err = d.Next() {
			g.must(nil, err)
			counts[string(rune(r.Kind))]++
		}
	}
	return counts
}

// readSigners returns who has signed the newest backup, for a machine that pins only the operator.
func readSigners(g *golden) any {
	operator, err := trust.ParsePin(strings.Split(g.text("steward.yaml"), `"`)[1])
	g.must(nil, err)
	r := g.openRepo("store").Trusting(&trust.Policy{Ring: &trust.Ring{}})
	r.Trust().Ring.Add(operator, trust.Operator)
	g.must(r.Signers().Apply(g.t.Context()))
	m, err := r.Manifest(g.t.Context(), g.newest())
	g.must(nil, err)
	return m.Signed
}

func readKit(g *golden, r *repo.Repo) any {
	return g.must(kit.StoreOf(r.Documents()).Find(g.t.Context(), "m1", ""))
}

// repeatRekey resumes the finished rekey, which is refused unless its first document is understood.
func repeatRekey(g *golden) any {
	ids, err := age.ParseX25519Identity(g.text("rekeyed.txt"))
	g.must(nil, err)
	value := g.run(`cp -a rekeyed resumed
		steward backup rekey --to "$PWD/resumed" --recipient "$1" >&2
		STEWARD_IDENTITY=$PWD/rekeyed.txt steward keys get /golden --print-value-only --store "$PWD/resumed"`,
		ids.Recipient().String())
	return map[string]any{"value": value, "intent": g.unseal("rekey/1", new(any))}
}

func readPlan(g *golden) any {
	return json.RawMessage(g.run(`umask 077; mkdir -p "$STEWARD_STATE/plans/$(cat plan)"
		cp code "$STEWARD_STATE/plans/$(cat plan)"
		steward plan status -o json`))
}

// readPlanSecret reports whether the file keys in the secret of the restore decrypt its snapshot.
func readPlanSecret(g *golden) any {
	r := g.openRepo("rekeyed")
	runner := &plan.Runner{Board: r.Plans(plan.DocumentKind), Dir: g.dir + "/plans/plans"}
	p, _, err := plan.Load(g.t.Context(), runner.Board, path.Base(path.Dir(g.formats["plan-secret/2"])))
	g.must(nil, err)
	g.run(`umask 077; mkdir -p "$1"; cp restore-plan/* "$1"`, runner.Dir+"/"+p.ID)
	keys, err := cluster.HandoverMachine{Runner: runner, Plan: p}.FileKeys(g.t.Context())
	g.must(nil, err)
	data := g.newest().Data.Key
	return bytes.Equal(g.decrypt(g.dir+"/rekeyed/main/"+data, keys),
		g.decrypt(g.dir+"/store/main/"+data, g.identities()...))
}

// readRoster uses the key that the roster names. TestGoldenJoinCode in cmd/internal/setup checks that it
// is the join code's.
func readRoster(g *golden) any {
	var doc struct{ Signature string }
	g.must(nil, json.Unmarshal([]byte(read(g.t, g.formats["roster/1"])), &doc))
	signer, _, _ := strings.Cut(doc.Signature, " ")
	key, err := trust.ParseKey(signer)
	g.must(nil, err)
	return g.must(coord.ReadRoster(g.t.Context(), g.repo.Documents(), key))
}

// readAuthority returns the name of the stored CA, if its key decrypts and matches.
func readAuthority(g *golden) any {
	key := g.formats[authority]
	cert := read(g.t, path.Dir(key)+"/ca.crt")
	pair, err := tls.X509KeyPair([]byte(cert), g.decrypt(key, g.identities()...))
	g.must(nil, err)
	return pair.Leaf.Subject.CommonName
}
