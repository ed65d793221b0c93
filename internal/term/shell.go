package term

import (
	"fmt"
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[A-Za-z0-9/._:,@+-][A-Za-z0-9/._:,@+=-]*$`)

// ShellWord quotes a text as one word of a command that a person will type. The result is safe for a
// terminal.
func ShellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	if Clean(text) != text {
		return escapedWord(text)
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// escapedWord uses printf, since Debian's sh lacks $'...'. Only final line breaks need that form: a command
// substitution drops them.
func escapedWord(text string) string {
	body := strings.TrimRight(text, "\n")
	var format strings.Builder
	for i, b := range []byte(body) {
		if b < ' ' || b > '~' || strings.ContainsRune(`%\'"!`, rune(b)) || i == 0 && b == '-' {
			fmt.Fprintf(&format, `\%03o`, b)
		} else {
			format.WriteByte(b)
		}
	}
	return `"$(printf '` + format.String() + `')"` + strings.Repeat(`$'\n'`, len(text)-len(body))
}
