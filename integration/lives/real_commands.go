package lives

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// An answer has the fields of all JSON answers that a life reads.
type answer struct {
	resolved                    // keys get
	KVs      []*mvccpb.KeyValue // keys get; nil unless it has read its point
	Point    resolved           // backup export
	Manifest struct{ Timeline string }
	Source   struct{ Point resolved } // restore data-dir
	Others   []struct {
		Member string
		Args   []string
	}
	Findings  []Alarm
	AnyMoment struct{ Windows []Window } `json:"any_moment"`
}

type resolved struct {
	Timeline         string
	Revision         int64
	SnapshotRevision int64 `json:"snapshot_revision"`
}

// hung is when a command is taken to hang.
const hung = 5 * time.Minute

func (s *realSite) runSteward(m Machine, args ...string) (out Outcome, stdout []byte) {
	var printed, notes bytes.Buffer
	cmd := s.command(m, filepath.Join(s.programs, "steward"), args...)
	cmd.Env = append(cmd.Env, "STEWARD_IDENTITY="+s.path("", "identity"))
	cmd.Stdout, cmd.Stderr = &printed, &notes
	check(s.t, cmd.Start())
	defer time.AfterFunc(hung, func() { _ = cmd.Process.Kill() }).Stop()
	_ = cmd.Wait() // the exit code says it all
	out = Outcome{Exit: cmd.ProcessState.ExitCode(), Said: notes.String() + printed.String()}
	if out.Exit < 0 || out.Exit > exitRefused || strings.Contains(out.Said, "\ngoroutine ") {
		s.t.Fatalf("steward %v: %v: %s", args, cmd.ProcessState, out.Said)
	}
	if point := asItIs.FindStringSubmatch(notes.String()); point != nil && args[0] == "restore" {
		refusal := out.Said
		out, stdout = s.runSteward(m, slices.Concat(args, strings.Fields(point[1]))...)
		out.Said = refusal + out.Said
		return out, stdout
	}
	return out, printed.Bytes()
}

// asItIs finds the answer of a person who wants the store's newest point, although it lacks something.
var asItIs = regexp.MustCompile(`(?:to do without them|after the drop).*\n.* (--to-revision \d+ --id \w+)`)

func (s *realSite) askSteward(m Machine, args ...string) (out Outcome, a answer) {
	out, stdout := s.runSteward(m, append(args, "-o", "json")...)
	err := json.Unmarshal(stdout, &a)
	if err != nil && out.Exit == 0 {
		s.t.Fatalf("steward %v: %v: %s", args, err, out.Said)
	}
	return out, a
}

func (s *realSite) Type(args ...string) Outcome {
	out, _ := s.runSteward(s.console, args...)
	return out
}

func (s *realSite) Rekey() Outcome {
	s.addIdentity()
	s.configure()
	s.Reload()
	s.nextStore = s.t.TempDir()
	return s.Type("backup", "rekey", "--to", s.nextStore)
}

func (s *realSite) Move() Outcome {
	old := s.first
	s.first, s.second = s.nextStore, s.t.TempDir()
	s.configure()
	s.Reload()
	return s.Type("backup", "rekey", "--store", old, "--to", s.first)
}

func (s *realSite) MoveCopy() {
	s.second = s.t.TempDir()
	s.configure()
}

func (s *realSite) Windows() []Window {
	_, a := s.askSteward(s.console, "backup", "list", "--all")
	return slices.DeleteFunc(a.AnyMoment.Windows, func(w Window) bool { return !s.isOfCluster(w) })
}

// aboutMachine are findings that depend on the load of the test machine, or on how a life runs etcd.
var aboutMachine = []string{
	"single-voter", "slow-commit", "slow-fsync", "leader-flapping", "lag", "clock", "growth", "version-bug",
}

func (s *realSite) Alarms() (all []Alarm) {
	verified := s.Type("backup", "verify")
	if verified.Exit != 0 {
		all = append(all, Alarm{Kind: "verification", Text: verified.Said})
	}
	out, health := s.askSteward(s.console, "health", "--timeout", patience.String())
	if out.Exit != 0 && len(health.Findings) == 0 {
		all = append(all, Alarm{Kind: "health", Text: out.Said})
	}
	for _, f := range health.Findings {
		if f.Severity != "info" && !slices.Contains(aboutMachine, f.Kind) {
			all = append(all, f)
		}
	}
	for _, m := range s.runningMasters() {
		for _, reason := range s.readStatus(m).NotReady {
			all = append(all, Alarm{Kind: "readyz", Text: string(m.name) + ": " + reason})
		}
	}
	return all
}

func (s *realSite) flagsOf(r Request) (flags []string) {
	if r.Revision != 0 {
		flags = append(flags, "--timeline", r.Timeline, "--to-revision", fmt.Sprint(r.Revision))
	}
	if !r.Time.IsZero() {
		flags = append(flags, "--to-time", r.Time.Format(time.RFC3339Nano))
	}
	if r.FromCopy {
		flags = append(flags, "--store", "second")
	}
	if len(flags) == 0 && (r.Way == Export || r.Way == Show) {
		flags = append(flags, "newest")
	}
	if s.life.Has("unpinned") && r.Way != Show { // a person compares the keys with the card, and passes them
		for _, key := range s.keys {
			flags = append(flags, "--trust", key)
		}
	}
	return flags
}

func (s *realSite) Fetch(r Request) Outcome {
	if r.On == Master {
		r.On = s.console
	}
	target := s.diskDir("fetched")
	if r.On == Spare {
		s.fillMirror()
		check(s.t, os.RemoveAll(s.path(Spare, "state")))
	} else if r.Way == Restore {
		target = s.diskDir(Restored)
	}
	check(s.t, os.RemoveAll(target))
	check(s.t, os.Mkdir(target, 0o700))
	path := filepath.Join(target, string(s.console))
	own := map[Way][]string{
		Restore: {"--data-dir", path, "--name", string(s.console), "--yes"},
		Export:  {"--to", path},
		Get:     {"/", "--prefix"},
	}
	out, a := s.askSteward(r.On, slices.Concat(strings.Fields(string(r.Way)), own[r.Way], s.flagsOf(r))...)
	switch {
	case a.KVs != nil: // it exits with 3 if there is no key
		return Outcome{Point: Point{a.Timeline, a.Revision}, Data: State{Keys: a.KVs}}
	case out.Exit != 0:
		return out
	case r.Way == Show:
		return Outcome{Point: Point{Timeline: a.Manifest.Timeline}}
	case r.Way == Restore:
		a.Point, path = a.Source.Point, DatabaseIn(path)
	}
	data, err := ReadDatabase(path)
	check(s.t, err)
	out.Point = Point{a.Point.Timeline, a.Point.Revision}
	out.Snapshot, out.Data = a.Point.SnapshotRevision, data
	out.Members = 1 + len(a.Others)
	if r.On != Spare {
		s.restoreOthers(r.On, a, target)
	}
	return out
}

// restoreOthers types the commands that a restore prints for the other members.
func (s *realSite) restoreOthers(on Machine, a answer, target string) {
	for _, other := range a.Others {
		args := slices.Concat(other.Args[1:], []string{"--yes"})
		if i := slices.Index(args, "--data-dir"); i >= 0 {
			args = slices.Delete(args, i, i+2)
		}
		out, _ := s.runSteward(on, append(args, "--data-dir", filepath.Join(target, other.Member))...)
		if out.Exit != 0 {
			s.t.Fatalf("the printed command %v exits with %d: %s", other.Args, out.Exit, out.Said)
		}
	}
}
