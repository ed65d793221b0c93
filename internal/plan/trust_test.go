package plan_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

// A code is typed by a tired person: case, dashes and the letters that look like digits do not matter, and a
// typo is called one.
func TestCode(t *testing.T) {
	t.Parallel()
	c := plan.NewCode()
	shown := c.Reveal()
	symbols := strings.ReplaceAll(shown, "-", "")
	if len(symbols) != 24 || c == plan.NewCode() {
		t.Fatalf("the code is %s", shown)
	}
	if text := fmt.Sprintf("%v %+v %#v %s", c, c, c, c); strings.Contains(text, symbols[:4]) {
		t.Errorf("the code gets into logs: %s", text)
	}
	for _, text := range []string{
		shown, symbols, " " + strings.ToLower(shown) + "\r\n",
		strings.NewReplacer("0", "o", "1", "l").Replace(shown),
	} {
		if got, err := plan.ParseCode(text); err != nil || got != c {
			t.Errorf("%q: %v", text, err)
		}
	}
	for i := range symbols { // every character mistyped, left out, doubled, or exchanged with the next one
		other := "7"
		if symbols[i] == '7' {
			other = "X"
		}
		typos := []string{symbols[:i] + other + symbols[i+1:], symbols[:i] + symbols[i+1:], symbols[:i+1] +
			symbols[i:]}
		if i > 0 && symbols[i] != symbols[i-1] {
			typos = append(typos, symbols[:i-1]+symbols[i:i+1]+symbols[i-1:i]+symbols[i+1:])
		}
		for _, typo := range typos {
			_, err := plan.ParseCode(typo)
			wantCode(t, err, fail.Usage, "typo", "compare it")
		}
	}
	for _, text := range []string{"", " - ", "!" + symbols[1:], symbols[:12] + "é" + symbols[13:]} {
		_, err := plan.ParseCode(text)
		wantCode(t, err, fail.Usage, "plan code")
	}
}

// A machine acts on a plan only with its code, which it is given once; another plan's code is none.
func TestWithoutCode(t *testing.T) {
	t.Parallel()
	pl := filePlace(t)
	p := sample(t, "a m1", "b m4 after a")
	if err := pl.on(t, "m1").Open(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	m4 := pl.on(t, "m4")
	wantCode(t, m4.Run(t.Context(), p, "m4"), fail.Usage, "does not have the plan's code", "--code-file")
	_, err := m4.Rollback(t.Context(), p, "m4")
	wantCode(t, err, fail.Usage, "does not have the plan's code")
	wantCode(t, m4.Accept(t.Context(), p, plan.NewCode()), fail.Unsafe, "does not fit", "tampered with")
	if _, err := m4.Code(p.ID); !errors.Is(err, plan.ErrNoCode) {
		t.Errorf("a wrong code was kept: %v", err)
	}
	pl.share(t, p, "m4")
	together(t, pl, p, "m1", "m4")
	pl.world.want(t, "a", "b")
	for _, leaf := range []string{"code", "plan.json", "seen", "rank", "journal-m4.log"} {
		if st, err := os.Stat(filepath.Join(m4.Dir, p.ID, leaf)); err != nil || st.Mode() != 0o600 {
			t.Errorf("%s: %v, %v, want it closed to others", leaf, st, err)
		}
	}
	var found []string
	code, err := m4.Code(p.ID)
	if err != nil {
		t.Fatal(err)
	}
	err = filepath.WalkDir(filepath.Join(pl.dir, "store"), func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		if bytes.Contains(text, []byte(code.Reveal())) ||
			bytes.Contains(text, []byte(strings.ReplaceAll(code.Reveal(), "-", ""))) {
			found = append(found, path)
		}
		return err
	})
	if err != nil || found != nil {
		t.Errorf("the code is in the store: %v, %v", found, err)
	}
}

// Write access to the store without the code makes no machine act: every document is refused
// as tampering, and changes nothing.
func TestForgedState(t *testing.T) {
	t.Parallel()
	pl := filePlace(t)
	p := pl.opened(t, "a m1", "b m2 after a", "c m1 after b")
	together1 := func() error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r := pl.on(t, "m1")
		r.Hook = func(point string) {
			if point == "after board done a" {
				cancel()
			}
		}
		return r.Run(ctx, p, "m1")
	}
	if err := together1(); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	r := pl.on(t, "m1")
	name := p.ID + "/state.json"
	good, _, err := r.Board.Read(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	var doc struct {
		Sequence uint64          `json:"sequence"`
		Content  json.RawMessage `json:"content"`
		Tag      string          `json:"tag"`
	}
	if err := json.Unmarshal(good, &doc); err != nil {
		t.Fatal(err)
	}
	back := bytes.Replace(doc.Content, []byte(`"phase":"open"`), []byte(`"phase":"rolling back"`), 1)
	if bytes.Equal(back, doc.Content) {
		t.Fatalf("the state is %s", doc.Content)
	}
	for what, forged := range map[string]string{
		"with the old tag": fmt.Sprintf(`{"sequence":%d,"content":%s,"tag":%q}`, doc.Sequence, back,
			doc.Tag),
		"with a higher number": fmt.Sprintf(`{"sequence":%d,"content":%s,"tag":%q}`, doc.Sequence+1,
			doc.Content, doc.Tag),
		"without a tag":           fmt.Sprintf(`{"sequence":%d,"content":%s,"tag":""}`, doc.Sequence+1, back),
		"as older versions did":   string(back),
		"with the plan's own tag": planTag(t, r, p, back),
	} {
		overwrite(t, r, name, []byte(forged))
		for _, host := range []string{"m1", "m2"} {
			wantCode(t, pl.on(t, host).Run(t.Context(), p, host), fail.Unsafe, "tampering",
				"steward plan close "+p.ID)
			_, err := pl.on(t, host).Rollback(t.Context(), p, host)
			wantCode(t, err, fail.Unsafe, "tampering")
		}
		if _, _, err := plan.Load(t.Context(), r.Board, p.ID); err != nil {
			t.Errorf("%s: it cannot be looked at: %v", what, err)
		}
	}
	pl.world.want(t, "a")
	overwrite(t, r, name, good)
	together(t, pl, p, "m1", "m2")
	pl.world.want(t, "a", "b", "c")
}

// planTag is a state with the tag of the plan's document, which is the same plan's.
func planTag(t *testing.T, r *plan.Runner, p *plan.Plan, state []byte) string {
	t.Helper()
	doc, _, err := r.Board.Read(t.Context(), p.ID+"/plan.json")
	if err != nil {
		t.Fatal(err)
	}
	var d struct{ Tag string }
	if err := json.Unmarshal(doc, &d); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf(`{"sequence":0,"content":%s,"tag":%q}`, state, d.Tag)
}

// Even a machine that has the code cannot choose what another one undoes: that is in the other one's own
// journal.
func TestUndoByOwnJournal(t *testing.T) {
	t.Parallel()
	pl := filePlace(t)
	p := pl.opened(t, "a m1", "b m2 after a", "z m9")
	together(t, pl, p, "m1", "m2")
	if err := pl.on(t, "m2").Overwrite(t.Context(), p, func(s *plan.State) {
		s.Phase = plan.RollingBack
		s.Steps["a"].Result = json.RawMessage(`"undo /etc/shadow"`)
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := pl.on(t, "m2").Rollback(t.Context(), p, "m2"); err != nil {
		t.Fatal(err)
	}
	r := pl.on(t, "m1")
	put := r.Actions["put"]
	undone := ""
	r.Actions["put"] = plan.Action{Do: put.Do, Undo: func(ctx context.Context, task *plan.Task) error {
		if _, err := task.Result("a", &undone); err != nil {
			return err
		}
		return put.Undo(ctx, task)
	}}
	if _, err := r.Rollback(t.Context(), p, "m1"); err != nil || undone != "did a" {
		t.Errorf("it undoes %q (%v), want what its journal says", undone, err)
	}
	pl.world.want(t)
}

// Journals are not trusted where another user can replace them: in a directory of another user, or behind a
// link.
func TestSymlinkedJournal(t *testing.T) {
	t.Parallel()
	pl := filePlace(t)
	p := pl.opened(t, "a m1")
	victim := filepath.Join(pl.dir, "profile")
	if err := os.WriteFile(victim, []byte("root's\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := pl.on(t, "m1")
	if err := os.Symlink(victim, filepath.Join(r.Dir, p.ID, "journal-m1.log")); err != nil {
		t.Fatal(err)
	}
	wantCode(t, r.Run(t.Context(), p, "m1"), fail.Unsafe, "not a regular file")
	if err := os.Remove(filepath.Join(r.Dir, p.ID, "journal-m1.log")); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(r.Dir, 0o777); err != nil {
		t.Fatal(err)
	}
	wantCode(t, r.Run(t.Context(), p, "m1"), fail.Unsafe, "not trusted", "--state-dir")
	if err := os.Chmod(r.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 {
		if err := os.Chown(r.Dir, 4711, 4711); err != nil { // as systemd does with a StateDirectory
			t.Fatal(err)
		}
		wantCode(t, r.Run(t.Context(), p, "m1"), fail.Unsafe, "belongs to user 4711")
		if err := os.Chown(r.Dir, 0, 0); err != nil {
			t.Fatal(err)
		}
	}
	if text, err := os.ReadFile(victim); err != nil || string(text) != "root's\n" {
		t.Errorf("the file behind the link is %q, %v", text, err)
	}
	pl.world.want(t)
	together(t, pl, p, "m1")
}

// Where the code is lost, a plan can still be given up, and another one opened.
func TestCloseWithoutCode(t *testing.T) {
	t.Parallel()
	pl := filePlace(t)
	p := pl.opened(t, "a m1", "b m2 after a")
	together(t, pl, p, "m1")
	if err := pl.on(t, "m7").Close(t.Context(), p.ID, "the code is lost"); err != nil {
		t.Fatal(err)
	}
	if s := pl.status(t, p.ID); s.Phase != plan.Abandoned {
		t.Errorf("the plan is %s", s.Phase)
	}
	wantCode(t, pl.on(t, "m2").Run(t.Context(), p, "m2"), fail.Unsafe, "the code is lost")
	next := pl.opened(t, "x m1")
	if s := pl.status(t, p.ID); s.Phase != plan.Abandoned {
		t.Errorf("after another was opened the plan is %s", s.Phase)
	}
	together(t, pl, next, "m1")
	wantCode(t, pl.on(t, "m7").Close(t.Context(), next.ID, "why"), fail.Unsafe, "is done already")
}
