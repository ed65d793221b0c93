package term

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode"

	"github.com/dustin/go-humanize"
	"golang.org/x/term"
)

// IsTerminal reports whether w is a terminal: only then are bars drawn and questions asked.
func IsTerminal(w any) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Bytes returns a size in binary units, as in "2.4 GiB".
func Bytes(n int64) string {
	if n < 0 {
		return "-" + humanize.IBytes(uint64(-n))
	}
	return humanize.IBytes(uint64(n))
}

// Count returns a number with separated thousands, as in "720,000".
func Count(n int64) string { return humanize.Comma(n) }

// Counted returns a number with its noun in the singular or plural.
func Counted(n int, one, more string) string {
	if n == 1 {
		return "1 " + one
	}
	return Count(int64(n)) + " " + more
}

// Time returns a time in UTC to the second, which sorts as text; "-" if it is zero.
func Time(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format("2006-01-02 15:04:05Z")
}

// Age returns a duration in its largest unit, and for small numbers also in the next one: 42s, 5m10s, 3h,
// 2d4h, 90d. A negative one, as of a fast clock, is "in 2m".
func Age(d time.Duration) string {
	if d <= -time.Second {
		return "in " + Age(-d)
	}
	units := []struct {
		size time.Duration
		name string
	}{{24 * time.Hour, "d"}, {time.Hour, "h"}, {time.Minute, "m"}, {time.Second, "s"}}
	for i, u := range units {
		n := d / u.size
		if n < 1 {
			continue
		}
		s := fmt.Sprintf("%d%s", n, u.name)
		if n < 10 && i+1 < len(units) {
			if rest := (d % u.size) / units[i+1].size; rest > 0 {
				s += fmt.Sprintf("%d%s", rest, units[i+1].name)
			}
		}
		return s
	}
	return "0s"
}

// Seconds returns a duration with two or three digits: 0.34s, 5.1s, 2m3s.
func Seconds(s float64) string {
	switch {
	case s < 1:
		return fmt.Sprintf("%.2fs", s)
	case s < 60:
		return fmt.Sprintf("%.1fs", s)
	default:
		return Age(time.Duration(s * float64(time.Second)))
	}
}

// Clean makes untrusted text, such as a member's name, safe for a terminal: one line without control
// characters.
func Clean(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n' || r == '\t':
			return ' '
		case r == unicode.ReplacementChar || !unicode.IsPrint(r):
			return '?'
		}
		return r
	}, s)
}

// Shortened returns a text in at most width columns. Names differ at either end, so the middle is left out.
func Shortened(s string, width int) string {
	runes := []rune(s)
	for kept := min(len(runes), width) - 1; kept > 0 && widthOf(s) > width; kept-- {
		s = string(runes[:kept/2]) + "…" + string(runes[len(runes)-(kept+1)/2:])
	}
	return s
}

// maxAnswer is the maximum length of an answer.
const maxAnswer = 1 << 10

// Confirm asks a yes-or-no question and returns true only for "y" or "yes".
func Confirm(in io.Reader, out io.Writer, question string) (bool, error) {
	line, err := Ask(in, out, question+" [y/N]")
	answer := strings.ToLower(line)
	return answer == "y" || answer == "yes", err
}

// SaveModes returns a function that restores the current modes of in, if it is a terminal.
func SaveModes(in io.Reader) (restore func()) {
	if f, ok := in.(*os.File); ok {
		if modes, err := term.GetState(int(f.Fd())); err == nil {
			return func() { _ = term.Restore(int(f.Fd()), modes) }
		}
	}
	return func() {}
}

// AskSecret is Ask without an echo, if in is a terminal.
func AskSecret(in io.Reader, out io.Writer, prompt string) (string, error) {
	f, ok := in.(*os.File)
	if !ok || !IsTerminal(in) {
		return Ask(in, out, prompt)
	}
	if _, err := fmt.Fprintf(out, "%s ", Fit(out, prompt)); err != nil {
		return "", err
	}
	line, err := term.ReadPassword(int(f.Fd()))
	_, _ = fmt.Fprintln(out)
	return strings.TrimSpace(string(line)), err
}

// Ask prompts for one line and returns it without surrounding spaces.
func Ask(in io.Reader, out io.Writer, prompt string) (string, error) {
	if _, err := fmt.Fprintf(out, "%s ", Fit(out, prompt)); err != nil {
		return "", err
	}
	line, err := bufio.NewReader(io.LimitReader(in, maxAnswer)).ReadString('\n')
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return strings.TrimSpace(line), err
}
