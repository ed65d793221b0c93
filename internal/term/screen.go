package term

import (
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// Screen is a page that is redrawn on a terminal's alternate screen. Close restores the previous screen.
type Screen struct {
	w    io.Writer
	size func() (width, height int)
}

// Control sequences of xterm: the alternate screen without cursor, and back; the top left corner; clear to
// the end of the line and of the page.
const (
	otherPage  = "\x1b[?1049h\x1b[?25l"
	firstPage  = "\x1b[?25h\x1b[?1049l"
	home       = "\x1b[H"
	clearLine  = "\x1b[K"
	clearBelow = "\x1b[J"
)

// NewScreen takes over a terminal until Close. It returns false if w is none.
func NewScreen(w io.Writer) (*Screen, bool) {
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return nil, false
	}
	s := &Screen{w: w, size: func() (int, int) {
		width, height, err := term.GetSize(int(f.Fd()))
		if err != nil || width < 1 || height < 1 {
			return 80, 24
		}
		return width, height
	}}
	_, _ = io.WriteString(w, otherPage)
	return s, true
}

// Draw shows as much of text as fits. Its lines must be clean. The commands are not folded.
func (s *Screen) Draw(text string, commands ...string) error {
	width, height := s.size()
	var lines []string
	for line := range strings.SplitSeq(Fold(strings.TrimRight(text, "\n"), width, commands...), "\n") {
		rest := []rune(line)
		for ; len(rest) > width && width >= foldMin; rest = rest[width:] { // a command must not lose its end
			lines = append(lines, string(rest[:width]))
		}
		lines = append(lines, string(rest))
	}
	if n := len(lines); n > height {
		lines = append(lines[:height-1], fmt.Sprintf("... and %d more lines", n-height+1))
	}
	var b strings.Builder
	b.WriteString(home)
	for i, line := range lines {
		if i > 0 {
			b.WriteString("\r\n")
		}
		if r := []rune(line); len(r) > width {
			line = string(r[:width])
		}
		b.WriteString(line + clearLine)
	}
	b.WriteString(clearBelow)
	_, err := io.WriteString(s.w, b.String())
	return err
}

// Close restores the terminal.
func (s *Screen) Close() { _, _ = io.WriteString(s.w, firstPage) }
