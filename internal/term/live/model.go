package live

import (
	"fmt"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"
)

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
