package live

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"
)

func frameOf(keys ...string) Frame {
	f := Frame{Title: "title", Text: "head\n\n"}
	for _, key := range keys {
		f.Items = append(f.Items, Item{key, "summary of " + key, "evidence of " + key + "\nnext: fix " + key})
	}
	return f
}

// press returns the screen after some keys.
func press(m *model, keys ...string) string {
	for _, key := range keys {
		m.pressKey(key)
		m.Update(nil)
	}
	return m.View().Content
}

// TestSelectionFollowsItsItem checks that a new finding above the selected one changes neither what is
// selected nor what is open.
func TestSelectionFollowsItsItem(t *testing.T) {
	m := newModel(true)
	m.Update(frameOf("b"))
	m.Update(frameOf("a", "b")) // no key was pressed: the worst finding is selected
	if screen := press(m); !strings.Contains(screen, "> summary of a") ||
		strings.Contains(screen, "evidence") {
		t.Errorf("at first:\n%s", screen)
	}
	press(m, "down", "enter")
	m.Update(frameOf("new", "a", "b"))
	want := "  summary of new\n  summary of a\n> summary of b\nevidence of b\nnext: fix b\n"
	if screen := press(m); !strings.Contains(screen, want) {
		t.Errorf("after a new frame:\n%s", screen)
	}
	m.Update(frameOf("new"))
	if screen := press(m); !strings.Contains(screen, "> summary of new\n\n") {
		t.Errorf("after the selected item has disappeared:\n%s", screen)
	}
}

// TestWithoutKeyboard checks that details are shown if nobody can ask for them.
func TestWithoutKeyboard(t *testing.T) {
	m := newModel(false)
	m.Update(frameOf("a"))
	if screen := press(m); !strings.Contains(screen, "next: fix a") || strings.Contains(screen, "q quit") {
		t.Error(screen)
	}
}

// TestDownReachesEveryLine checks that holding one key shows a long page completely, also an item that is
// higher than the screen.
func TestDownReachesEveryLine(t *testing.T) {
	var words []string
	numbered := func(name string, n int) (text string) {
		for i := range n {
			words = append(words, fmt.Sprintf("%s%d.", name, i))
			text += words[len(words)-1] + "\n"
		}
		return text
	}
	f := Frame{Text: numbered("head", 50)}
	m := newModel(true)
	for _, key := range []string{"a", "b", "c"} {
		f.Items = append(f.Items, Item{key, key, numbered(key, 40)})
		m.open[key] = true
	}
	m.Update(f)
	seen := press(m)
	for range len(words) {
		seen += press(m, "down")
	}
	for _, word := range words {
		if !strings.Contains(seen, word) {
			t.Fatalf("%s was never on the screen", word)
		}
	}
}

// TestAlwaysFits checks that no sequence of frames, sizes and keys leaves the screen's bounds.
func TestAlwaysFits(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	keys := strings.Fields("up down pgup pgdown home end enter ? x")
	m := newModel(true)
	for range 1000 {
		switch r.IntN(6) {
		case 0:
			f := frameOf(keys[:r.IntN(len(keys))]...)
			f.Text = strings.Repeat(strings.Repeat("幅", r.IntN(60))+" word\n", r.IntN(10))
			m.Update(f)
		case 1:
			m.Update(tea.WindowSizeMsg{Width: r.IntN(100), Height: 3 + r.IntN(30)})
		}
		lines := strings.Split(press(m, keys[r.IntN(len(keys))]), "\n")
		if len(lines) != m.height {
			t.Fatalf("%d lines on a screen of %d", len(lines), m.height)
		}
		for _, line := range lines {
			if ansi.StringWidth(line) > m.width {
				t.Fatalf("%q is wider than %d", line, m.width)
			}
		}
	}
}
