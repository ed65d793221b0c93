package term

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[A-Za-z0-9/._:,@+-][A-Za-z0-9/._:,@+=-]*$`)

// ShellWord quotes a text as one word of a command that a person will type.
func ShellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
