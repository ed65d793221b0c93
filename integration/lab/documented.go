package lab

import (
	"os"
	"strings"
	"testing"
)

// Documented returns a text that a test types or expects, which must be on a page such as
// docs/operate/tls.md.
func Documented(t testing.TB, page, text string) string {
	t.Helper()
	all, err := os.ReadFile(Path(page))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(all), text) {
		t.Errorf("%s lacks %s", page, text)
	}
	return text
}
