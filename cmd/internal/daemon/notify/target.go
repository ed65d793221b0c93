package notify

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/router"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/email/smtp"
)

// maxTargets limits the processes that send at once.
const maxTargets = 8

// A Target is the URL of a service. It prints without the URL.
type Target struct {
	name string
	url  string
}

// String returns the line and the service: "line 2 (slack)".
func (t Target) String() string { return t.name }

// GoString hides the URL from %#v.
func (t Target) GoString() string { return t.name }

// ParseTargets reads one URL per line, and skips blank lines and those that begin with #. It returns the
// valid URLs even if others are invalid. It makes no request.
func ParseTargets(text string) ([]Target, error) {
	var targets []Target
	var problems []error
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		line = joinRecipients(line)
		service, err := checkURL(line)
		if err == nil && len(targets) == maxTargets {
			err = fmt.Errorf("more than %d URLs", maxTargets)
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("line %d: %w", i+1, err))
			continue
		}
		targets = append(targets, Target{name: fmt.Sprintf("line %d (%s)", i+1, service), url: line})
	}
	if len(targets)+len(problems) == 0 {
		return nil, errors.New("no URL found")
	}
	return targets, errors.Join(problems...)
}

// checkURL returns the name of a URL's service. The errors of the parsers quote the URL, so they are dropped.
func checkURL(raw string) (service string, err error) {
	u, err := url.Parse(raw)
	if err != nil {
		return "", errors.New("not a URL: percent-encode any #, /, ?, % or space in a password")
	}
	if u.Scheme == "" {
		return "", errors.New("not a URL")
	}
	var services router.ServiceRouter
	known := slices.DeleteFunc(services.ListServices(), func(s string) bool { return s == "logger" })
	slices.Sort(known)
	switch service, _, _ = strings.Cut(u.Scheme, "+"); {
	case service == "http" || service == "https":
		return "", fmt.Errorf("a plain webhook needs a prefix: generic+%s://", service)
	case !slices.Contains(known, service):
		return "", fmt.Errorf("unknown service: want one of %s", strings.Join(known, ", "))
	case teamsWorkflow(raw) != "":
		return service, nil
	}
	invalid := fmt.Errorf("not a valid URL for %s", service)
	defer func() {
		if recover() != nil { // some parsers index a path that is too short
			err = invalid
		}
	}()
	_, err = services.Locate(raw)
	ofAddress := []error{smtp.ErrInvalidAddress, smtp.ErrFromAddressMissing, smtp.ErrToAddressMissing}
	if slices.ContainsFunc(ofAddress, func(e error) bool { return errors.Is(err, e) }) {
		return "", fmt.Errorf("%w: from and to need addresses with a domain, separated by commas", invalid)
	}
	if err != nil {
		return "", invalid
	}
	return service, nil
}
