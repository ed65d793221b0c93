package kit

import (
	"bytes"
	"maps"
	"path"
	"regexp"
	"slices"

	"etcd-steward/internal/host/conf"
)

// urlsDir has the daemon's URLs in a kit, wherever the machine has them. It is no place that a kit can
// change, so no release writes them with the other files.
const urlsDir = "/etc/steward/credentials/"

// Limits of the credentials with URLs.
const (
	maxURLFiles = 32
	maxURLFile  = 16 << 10
)

var urlsName = regexp.MustCompile(`^(notify-urls|ping-url(\.[a-zA-Z0-9][a-zA-Z0-9._-]{0,62})?)$`)

// addURLs adds the files of Options.URLs under the names of their credentials.
func (c *collector) addURLs() {
	for i, name := range slices.Sorted(maps.Keys(c.options.URLs)) {
		file, as := c.options.URLs[name], urlsDir+name
		if file == "" {
			c.missing[as] = "systemd keeps it encrypted"
			continue
		}
		switch text, err := c.Read(file); {
		case conf.IsMissing(err), err == nil && len(bytes.TrimSpace(text)) == 0:
		case err != nil: // the rest of the kit matters more
			c.missing[file] = "cannot be read"
		case len(text) > maxURLFile || i >= maxURLFiles || !urlsName.MatchString(name):
			c.missing[file] = "too large, or too many files with URLs"
		default:
			c.entries[as] = Entry{Path: as, Mode: 0o600, Owner: "root", Group: "root", Data: text}
		}
	}
}

// TakeURLs removes the notification and ping URLs from a kit, and returns them by the name of their
// credential. A kit thus chooses among a few names, and never a path, an owner or a mode.
func (k *Kit) TakeURLs() map[string][]byte {
	urls := map[string][]byte{}
	k.Entries = slices.DeleteFunc(k.Entries, func(e Entry) bool {
		dir, name := path.Split(e.Path)
		isTaken := dir == urlsDir && urlsName.MatchString(name) && e.Mode.IsRegular() &&
			len(bytes.TrimSpace(e.Data)) > 0 && len(e.Data) <= maxURLFile && len(urls) < maxURLFiles
		if isTaken {
			urls[name] = e.Data
		}
		return isTaken
	})
	return urls
}
