package provision

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/backup/kit"
	"etcd-steward/internal/config"
	"etcd-steward/internal/input"
)

// cardFile matches the line with which a card begins a file. Its first group is what mail or a wiki has put
// before every line, such as "> ".
var cardFile = regexp.MustCompile(`^([> \t]*)(?:umask 022; )?cat >(\S+) <<'END'$`)

// ReadCard returns the files that a recovery card of any release creates, and executes nothing of it. Line
// ends, trailing spaces, indentation and quoting make no difference. The configuration is a valid one.
func ReadCard(raw []byte) (files []File, _ error) {
	var open *File
	var margin string
	closed := false // the script's last line was read
	for line := range strings.Lines(strings.ReplaceAll(string(input.Text(raw)), "\u00a0", " ")) {
		line = strings.TrimRight(line, " \t\n")
		begins := cardFile.FindStringSubmatch(line)
		switch {
		case open == nil && begins != nil:
			open, margin = &File{Path: begins[2], Mode: 0o600, Owner: "root", Group: "root"}, begins[1]
		case open == nil:
			closed = closed || len(files) > 0 && line == margin+")"
		case line == strings.TrimRight(margin, " \t"):
		case line == margin+"END":
			var err error
			files, err = addCardFile(files, open)
			if err != nil {
				return nil, err
			}
			open = nil
		default:
			open.Content = fmt.Appendln(open.Content, strings.TrimPrefix(line, margin))
		}
	}
	switch {
	case open != nil:
		return nil, fmt.Errorf("the card is cut off: %s has no line END", open.Path)
	case len(files) == 0 || files[0].Path != config.DefaultPath:
		return nil, errors.New("not a recovery card: no line begins " + config.DefaultPath)
	case !closed && len(files) == 1 && bytes.Contains(files[0].Content, []byte(storeCAFile)):
		return nil, errors.New("the card is cut off: it lacks the certificate " + storeCAFile)
	}
	return files, nil
}

// addCardFile accepts a file twice, as in a reply that quotes the card.
func addCardFile(files []File, f *File) ([]File, error) {
	err := checkCardFile(f)
	i := slices.IndexFunc(files, func(other File) bool { return other.Path == f.Path })
	switch {
	case err != nil:
		return nil, err
	case i < 0:
		return append(files, *f), nil
	case !bytes.Equal(files[i].Content, f.Content):
		return nil, fmt.Errorf("two cards with different contents of %s: remove one", f.Path)
	}
	return files, nil
}

// cardSettings returns the settings in a form that loads. Tickets and wikis often change indentation.
func cardSettings(text []byte) ([]byte, error) {
	const name = "steward.yaml"
	cfg, err := config.ResolveText(name, text)
	if err != nil {
		indented, unclear := config.Reindent(text)
		if unclear != nil {
			return nil, errors.Join(unclear, err)
		}
		text = indented
		cfg, err = config.ResolveText(name, text)
	}
	if err == nil && cfg.Store == "" {
		err = errors.New("no store")
	}
	return text, err
}

func checkCardFile(f *File) error {
	switch f.Path {
	case storeCAFile:
		f.Mode = 0o644
		count := len(kit.Certificates(f.Content))
		if count == 0 || count != bytes.Count(f.Content, []byte("BEGIN CERTIFICATE")) {
			return errors.New("the card's certificate is damaged")
		}
		return nil
	case config.DefaultPath:
		var err error
		f.Content, err = cardSettings(f.Content)
		if err != nil {
			return fmt.Errorf("the card's settings are damaged, as by wrapped lines: %w", err)
		}
		return nil
	}
	return fmt.Errorf("not a recovery card: it would write %q", f.Path)
}
