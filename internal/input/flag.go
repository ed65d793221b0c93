package input

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// flagLike matches the shape of a flag, so that a mistyped --dry-run is no value either. Word processors turn
// the hyphens into a dash. It does not match -, -15m or -old.db.
var flagLike = regexp.MustCompile(`^\s*(--$|(--|-?[–—−]+)[A-Za-z]|-[A-Za-z][\w-]*(=|\s*$|\s+-))`)

// FlagName returns the name of a flag as it was typed: "store" for --store=/backups.
func FlagName(flag string) string {
	name, _, _ := strings.Cut(strings.TrimLeft(flag, "-"), "=")
	return name
}

// CutFlag returns the one or two words of the flag at the beginning of args, which takes a value. The error
// reports a missing value, or another flag in its place. --flag=VALUE accepts a value that looks like one.
func CutFlag(args []string) (words []string, err error) {
	switch {
	case strings.Contains(args[0], "="):
		return args[:1], nil
	case len(args) == 1:
		return args, fmt.Errorf("%s needs a value", args[0])
	case flagLike.MatchString(args[1]):
		next, _, _ := strings.Cut(args[1], "=")
		return args[:1], fmt.Errorf("%s needs a value, but is followed by %s", args[0], next)
	}
	return args[:2], nil
}

// CheckFlagValue returns an error if the words that CutFlag has returned have a blank value. An empty one is
// accepted if it means "none" for this flag.
func CheckFlagValue(words []string, emptyIsNone bool) error {
	flag, value, _ := strings.Cut(strings.Join(words, "="), "=")
	if IsBlank(value) && (value != "" || !emptyIsNone) {
		return fmt.Errorf("%s has an empty value", flag)
	}
	return nil
}

// IsBlank reports whether text has nothing but spaces and the commas of a list.
func IsBlank(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r != ',' && !unicode.IsSpace(r) })
}
