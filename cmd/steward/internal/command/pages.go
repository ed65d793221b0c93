package command

import (
	"os"
	"path/filepath"
	"regexp"
)

// pageInSources matches a page of the documentation, as the source tree names it.
var pageInSources = regexp.MustCompile(`(^|[ (])docs/([A-Za-z0-9/-]+\.md)`)

// locatePages replaces the names of pages in a text with their installed paths: a master has no source tree.
func locatePages(text string) string {
	return pageInSources.ReplaceAllStringFunc(text, func(match string) string {
		program, _ := os.Executable()
		parts := pageInSources.FindStringSubmatch(match)
		page := filepath.Join(filepath.Dir(program), "../share/doc/etcd-steward", parts[2])
		if _, err := os.Stat(page); err != nil {
			return match
		}
		return parts[1] + page
	})
}
