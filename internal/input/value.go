package input

import (
	"fmt"
	"strings"
)

// maxTypedText bounds a time or a duration.
const maxTypedText = 200

// ParseBool reads a truth value of YAML 1.1, of systemd or of Go's flags.
func ParseBool(text string) (bool, error) {
	switch strings.ToLower(singleSpaced(text)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, fmt.Errorf("%q is not true or false", text)
}

// singleSpaced also replaces the no-break spaces of text that was copied from a browser.
func singleSpaced(text string) string { return strings.Join(strings.Fields(text), " ") }
