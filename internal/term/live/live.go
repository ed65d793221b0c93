// Package live shows a page that changes, on a terminal's alternate screen. The page scrolls, and its items
// open to show their details. It is a package of its own so that stewardd does not link Bubble Tea.
package live

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

// A Frame is the page at one moment. Its text must be safe for a terminal, as that of a term.Page is.
type Frame struct {
	// Title stays in the first line.
	Title string
	// Text comes before the items. Lines that are too long are wrapped.
	Text  string
	Items []Item
}

// An Item is a part of a page that can be selected and opened.
type Item struct {
	// Key identifies the item in later frames, in which it stays selected and open.
	Key     string
	Summary string
	Details string
}

// ErrQuit is returned when the person pressed q.
var ErrQuit = errors.New("quit")

// Show takes over the terminal out while produce runs, and draws each frame that produce passes to draw. Keys
// are read from in if that is a terminal. Show returns after produce has, with the terminal restored. The
// error is ErrQuit after q, one with the code fail.Interrupted after Ctrl-C, and otherwise that of produce.
func Show(ctx context.Context, in io.Reader, out io.Writer,
	produce func(ctx context.Context, draw func(Frame)) error,
) error {
	if !term.IsTerminal(in) {
		in = nil
	}
	m := newModel(in != nil)
	// Signals belong to the caller, who cancels ctx. That ends produce, and then the program.
	program := tea.NewProgram(m, tea.WithInput(in), tea.WithOutput(out), tea.WithoutSignalHandler(),
		tea.WithFPS(20))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	produced := make(chan error, 1)
	go func() {
		produced <- produce(ctx, func(f Frame) { program.Send(f) })
		program.Quit()
	}()
	_, err := program.Run()
	cancel()
	result := <-produced
	switch {
	case err != nil:
		return fmt.Errorf("draw on the terminal: %w", err)
	case m.ended != nil:
		return m.ended
	}
	return result
}

// errInterrupted stands for SIGINT, which a terminal in raw mode does not send.
var errInterrupted = fail.New(fail.Interrupted, errors.New("interrupted"), "")

const help = `Keys

  Up, Down, k, j     select the previous or next item, or scroll by a line
  PgUp, PgDn, Space  scroll by a screen
  Home, End, g, G    go to the top or the bottom
  Enter              show or hide the evidence and the next command
  ?                  show or hide this help
  q                  quit with exit code 0
  Ctrl-C             interrupt with exit code 130

Watching changes nothing, and quitting does not stop a plan.`

// model is the state of the screen. It does no I/O.
type model struct {
	frame         Frame
	width, height int
	keyboard      bool
	pinned        bool // the person has chosen an item; until then the first one is selected
	helping       bool
	top           int             // the first visible line of the body
	selected      int             // an index of frame.Items
	open          map[string]bool // by Item.Key
	ended         error
}

func newModel(keyboard bool) *model {
	return &model{width: 80, height: 24, keyboard: keyboard, open: map[string]bool{}}
}

// Init implements tea.Model.
func (m *model) Init() tea.Cmd { return nil }

// Update implements tea.Model.
func (m *model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case Frame:
		m.replaceFrame(msg)
	case tea.WindowSizeMsg:
		if msg.Width > 0 && msg.Height > 0 { // a serial console reports no size
			m.width, m.height = msg.Width, msg.Height
		}
	case tea.KeyPressMsg:
		m.pressKey(msg.String())
	}
	if m.ended != nil {
		return m, tea.Quit
	}
	lines, _ := m.layout()
	m.top = max(0, min(m.top, len(lines)-m.rows()))
	return m, nil
}

// replaceFrame keeps the selection on its item, wherever that is now.
func (m *model) replaceFrame(f Frame) {
	at := -1
	if m.pinned && m.selected < len(m.frame.Items) {
		key := m.frame.Items[m.selected].Key
		at = slices.IndexFunc(f.Items, func(item Item) bool { return item.Key == key })
	}
	if at < 0 {
		at = max(0, min(m.selected, len(f.Items)-1))
	}
	m.frame, m.selected = f, at
}

func (m *model) pressKey(key string) {
	switch {
	case key == "q":
		m.ended = ErrQuit
	case key == "ctrl+c":
		m.ended = errInterrupted
	case key == "?" || m.helping:
		m.helping = !m.helping
	default:
		m.navigate(key)
	}
}

func (m *model) navigate(key string) {
	m.pinned = true
	lines, _ := m.layout()
	switch key {
	case "down", "j":
		m.moveSelection(1)
	case "up", "k":
		m.moveSelection(-1)
	case "pgdown", "space":
		m.top += m.rows()
	case "pgup":
		m.top -= m.rows()
	case "home", "g":
		m.top, m.selected = 0, 0
	case "end", "G":
		m.top, m.selected = len(lines), max(0, len(m.frame.Items)-1)
	case "enter":
		if len(m.frame.Items) > 0 {
			key := m.frame.Items[m.selected].Key
			m.open[key] = !m.open[key]
			m.revealSelection()
		}
	}
}

// moveSelection selects a neighbour. It scrolls instead if there is none, or if the selected item continues
// beyond the screen in that direction: no line is skipped.
func (m *model) moveSelection(by int) {
	_, starts := m.layout()
	next := m.selected + by
	if next < 0 || next >= len(m.frame.Items) ||
		by > 0 && starts[next] > m.top+m.rows() || by < 0 && starts[m.selected] < m.top {
		m.top += by
		return
	}
	m.selected = next
	m.revealSelection()
}

// revealSelection scrolls as little as possible to show the selected item, or at least its beginning.
func (m *model) revealSelection() {
	_, starts := m.layout()
	m.top = min(starts[m.selected], max(m.top, starts[m.selected+1]-m.rows()))
}

// rows returns the height of the body, between the title and the footer.
func (m *model) rows() int { return max(1, m.height-2) }

// layout returns the lines of the body, and where each item starts. A last start is the end of the body.
func (m *model) layout() (lines []string, starts []int) {
	lines = m.wrapText(m.frame.Text)
	for i, item := range m.frame.Items {
		starts = append(starts, len(lines))
		mark := "  "
		if m.keyboard && i == m.selected {
			mark = "> "
		}
		lines = append(lines, m.wrapText(mark+item.Summary)...)
		if m.open[item.Key] || !m.keyboard {
			lines = append(lines, m.wrapText(item.Details)...)
		}
	}
	return lines, append(starts, len(lines))
}

// continuation is the margin of the lines that continue a long one.
const continuation = "    "

// wrapText breaks the lines that are wider than the screen. Others keep their spaces.
func (m *model) wrapText(text string) (lines []string) {
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, " \n")
		if ansi.StringWidth(line) <= m.width {
			lines = append(lines, line)
			continue
		}
		wrapped := ansi.Wrap(line, max(1, m.width-len(continuation)), "")
		lines = append(lines, strings.Split(strings.ReplaceAll(wrapped, "\n", "\n"+continuation), "\n")...)
	}
	return lines
}

// View implements tea.Model.
func (m *model) View() tea.View {
	lines, _ := m.layout()
	top := m.top
	if m.helping {
		lines, top = m.wrapText(help), 0
	}
	body := make([]string, m.rows())
	shown := copy(body, lines[min(top, len(lines)):])
	screen := slices.Concat([]string{m.frame.Title}, body, []string{m.footer(top, shown, len(lines))})
	for i, line := range screen {
		screen[i] = ansi.Truncate(line, m.width, "")
	}
	v := tea.NewView(strings.Join(screen, "\n"))
	v.AltScreen = true
	return v
}

func (m *model) footer(top, shown, all int) string {
	keys := "? help   q quit"
	switch {
	case !m.keyboard:
		keys = "Ctrl-C ends it"
	case m.helping:
		keys = "any key returns   q quit"
	case len(m.frame.Items) > 0:
		keys = "Up/Down select   Enter details   " + keys
	}
	if shown < all {
		keys += fmt.Sprintf("   lines %d-%d of %d", top+1, top+shown, all)
	}
	return keys
}
