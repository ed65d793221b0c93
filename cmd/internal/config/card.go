package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// StoreCAPath is where setup and a recovery card put the CA of the S3 server.
const StoreCAPath = "/etc/steward/s3-ca.pem"

// A Card has the content of the files that a recovery card creates. StoreCA is nil if it has no such file.
type Card struct{ Settings, StoreCA []byte }

// cardFile matches the line with which a card begins a file. Its first group is what mail or a wiki has put
// before every line, such as "> ".
var cardFile = regexp.MustCompile(`(?m)^([> \t]*)(?:umask 022; )?cat >(\S+) <<'END'[ \t]*$`)

func cardText(raw []byte) string { return strings.ReplaceAll(string(input.Text(raw)), "\u00a0", " ") }

// IsCard reports whether a text is meant as a recovery card. The card may still be damaged.
func IsCard(raw []byte) bool { return cardFile.MatchString(cardText(raw)) }

// ReadCard parses a recovery card of any release, and executes nothing of it. Line ends, trailing spaces,
// indentation and quoting make no difference. The settings are valid ones.
func ReadCard(raw []byte) (card Card, _ error) {
	var open, margin string // of the file that is being read
	var content []byte
	closed := false // the script's last line was read
	for line := range strings.Lines(cardText(raw)) {
		line = strings.TrimRight(line, " \t\n")
		begins := cardFile.FindStringSubmatch(line)
		switch {
		case open == "" && begins != nil:
			open, margin, content = begins[2], begins[1], nil
		case open == "":
			closed = closed || card.Settings != nil && line == margin+")"
		case line == strings.TrimRight(margin, " \t"):
		case line == margin+"END":
			if err := card.add(open, content); err != nil {
				return Card{}, err
			}
			open = ""
		default:
			content = fmt.Appendln(content, strings.TrimPrefix(line, margin))
		}
	}
	switch {
	case open != "":
		return Card{}, fmt.Errorf("the card is cut off: %s has no line END", open)
	case card.Settings == nil:
		return Card{}, errors.New("not a recovery card: no line begins " + DefaultPath)
	case !closed && card.StoreCA == nil && bytes.Contains(card.Settings, []byte(StoreCAPath)):
		return Card{}, errors.New("the card is cut off: it lacks the certificate " + StoreCAPath)
	}
	return card, nil
}

// add accepts a file twice, as in a reply that quotes the card.
func (c *Card) add(path string, content []byte) (err error) {
	into := &c.Settings
	switch path {
	case StoreCAPath:
		into = &c.StoreCA
		certs, _ := certs.Parse(content) // the count shows an invalid one
		if len(certs) == 0 || len(certs) != bytes.Count(content, []byte("BEGIN CERTIFICATE")) {
			return errors.New("the card's certificate is damaged")
		}
	case DefaultPath:
		if content, err = cardSettings(content); err != nil {
			return fmt.Errorf("the card's settings are damaged, as by wrapped lines: %w", err)
		}
	default:
		return fmt.Errorf("not a recovery card: it would write %q", path)
	}
	if *into != nil && !bytes.Equal(*into, content) {
		return fmt.Errorf("two cards with different contents of %s: remove one", path)
	}
	*into = content
	return nil
}

// cardSettings returns the settings in a form that loads. Tickets and wikis often change indentation.
func cardSettings(text []byte) ([]byte, error) {
	const name = "steward.yaml"
	cfg, err := ResolveText(name, text)
	if err != nil {
		indented, unclear := Reindent(text)
		if unclear != nil {
			return nil, errors.Join(unclear, err)
		}
		text = indented
		cfg, err = ResolveText(name, text)
	}
	if err == nil && cfg.Store == "" {
		err = errors.New("no store")
	}
	return text, err
}

// FromCard reports whether a recovery card stands in for the file.
func (c *Config) FromCard() bool { return c.card.Settings != nil }

// parseCard takes a card for the file at the resolver's path. The card's CA stays in memory.
func (r *resolver) parseCard(text []byte) (err error) {
	r.path = r.opts.Path
	if r.card, err = ReadCard(text); err != nil {
		return fail.New(fail.Usage, fmt.Errorf("%s: %w", r.path, err),
			hint.F("a master that is left prints it again: %s", hint.F("{steward setup --card}").Elsewhere()))
	}
	err = r.parse(r.card.Settings)
	if r.card.StoreCA != nil {
		r.S3.CAFile = ""
	}
	return fail.New(fail.Usage, err, "")
}

// checkCard refuses the card of the options if that leads to another repository than the file does.
func (r *resolver) checkCard() error {
	if r.opts.Card == nil {
		return nil
	}
	card, err := ReadCard(r.opts.Card)
	if err != nil {
		return err
	}
	named, err := ResolveText(r.path, card.Settings)
	if err != nil {
		return err
	}
	own := *r.Config // as the file has it, before flags and defaults
	respellStore(&own.Store, &own.S3, &own.Azure)
	own.Clusters = slices.Clone(own.Clusters)
	if len(own.Clusters) == 0 {
		own.Clusters = []Cluster{{}}
	}
	own.Clusters[0].Name = cmp.Or(own.Clusters[0].Name, DefaultCluster)
	// One server can have several names, and a new join code changes the roster's key.
	isSameServer := own.S3.Endpoint+own.Azure.Account == named.S3.Endpoint+named.Azure.Account ||
		own.Trust.RosterKey != "" && own.Trust.RosterKey == named.Trust.RosterKey
	isNamed := func(cl Cluster) bool { return cl.Name == named.Clusters[0].Name }
	isSameStore := strings.TrimRight(own.Store, "/") == strings.TrimRight(named.Store, "/")
	if isSameServer && isSameStore && slices.ContainsFunc(own.Clusters, isNamed) {
		return nil
	}
	return fail.Refused(
		fmt.Errorf("the recovery card names %s, but %s has %s", named.describeRepository(), r.path,
			own.describeRepository()),
		hint.F("if the machine is right, leave the card out; if the card is right, first: %s", hint.MoveAside(r.path)))
}

func (c *Config) describeRepository() string {
	if c.Store == "" {
		return "no store"
	}
	return strings.TrimSpace(fmt.Sprintf("cluster %s in %s %s", c.Clusters[0].Name, c.Store,
		c.S3.Endpoint+c.Azure.Account))
}
