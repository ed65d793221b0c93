package address

import "regexp"

// bare matches a host without a scheme, and its port if it has one.
var bare = regexp.MustCompile(`^(?:\w[\w.-]*|\[[\da-fA-F:.]+\])(:\d+)?/?$`)

// IsHostPort reports whether text is host:port, without a scheme.
func IsHostPort(text string) bool {
	m := bare.FindStringSubmatch(text)
	return m != nil && m[1] != ""
}

// ServerURL returns the URL of a server that was typed as a URL, a host or host:port. Plain HTTP is never
// assumed.
func ServerURL(text string) string {
	if bare.MatchString(text) {
		return "https://" + text
	}
	return LowerSchemes(text)
}
