package provision

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"etcd-steward/backup/kit"
	"etcd-steward/internal/config"
	"etcd-steward/internal/input"
)

// cardFile matches the line with which a card begins a file. Its first group is what mail or a wiki has put
// before every line, such as "> ".
var cardFile = regexp.MustCompile(`^([> \t]*)(?:umask 022; )?cat >(\S+) <<'END'$`)

// ReadCard returns the files that a recovery card of any release creates, and executes nothing of it. Line
// ends, trailing spaces, indentation and quoting of the whole card make no difference.
func ReadCard(raw []byte) (files []File, _ error) {
	var open *File
	var margin string
	for line := range strings.Lines(strings.ReplaceAll(string(input.Text(raw)), "\u00a0", " ")) {
		line = strings.TrimRight(line, " \t\n")
		begins := cardFile.FindStringSubmatch(line)
		switch {
		case open == nil && begins != nil:
			open, margin = &File{Path: begins[2], Mode: 0o600, Owner: "root", Group: "root"}, begins[1]
		case open == nil, line == strings.TrimRight(margin, " \t"):
		case line == margin+"END":
			err := checkCardFile(open)
			if err != nil {
				return nil, err
			}
			files, open = append(files, *open), nil
		default:
			open.Content = fmt.Appendln(open.Content, strings.TrimPrefix(line, margin))
		}
	}
	switch {
	case open != nil:
		return nil, fmt.Errorf("the card is cut off: %s has no line END", open.Path)
	case len(files) == 0 || files[0].Path != config.DefaultPath:
		return nil, errors.New("not a recovery card: no line begins " + config.DefaultPath)
	}
	return files, nil
}

func checkCardFile(f *File) error {
	switch f.Path {
	case storeCAFile:
		f.Mode = 0o644
		if len(kit.Certificates(f.Content)) == 0 {
			return errors.New("the card's certificate is damaged")
		}
		return nil
	case config.DefaultPath:
		var settings struct{ Store string }
		err := yaml.Unmarshal(f.Content, &settings)
		if err == nil && settings.Store == "" {
			err = errors.New("no store")
		}
		if err != nil {
			return fmt.Errorf("the card's settings are damaged, as by wrapped lines: %w", err)
		}
		return nil
	}
	return fmt.Errorf("not a recovery card: it would write %q", f.Path)
}
