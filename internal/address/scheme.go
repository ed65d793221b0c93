package address

import (
	"regexp"
	"strings"
)

var scheme = regexp.MustCompile(`(?i)(^|=|, *)(https?|s3|file)://`)

// LowerSchemes returns a URL, or a list such as m1=URL,m2=URL, with its schemes in lower case. url.Parse
// accepts HTTPS://, so a later test for the prefix https:// would take it for a plain connection.
func LowerSchemes(text string) string { return scheme.ReplaceAllStringFunc(text, strings.ToLower) }
