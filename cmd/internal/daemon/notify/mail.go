package notify

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/email/smtp"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"
)

// joinRecipients rewrites an smtp:// URL that repeats to=, of which shoutrrr would read only the first.
func joinRecipients(raw string) string {
	u, err := url.Parse(raw)
	if err != nil || u.Scheme != smtp.Scheme {
		return raw
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil || len(query["to"]) < 2 {
		return raw
	}
	query.Set("to", strings.Join(query["to"], ","))
	u.RawQuery = query.Encode()
	return u.String()
}

// sendMail delivers a message to each recipient of an smtp:// URL in turn, since shoutrrr's error for several
// does not say which of them have got it.
func sendMail(ctx context.Context, s *smtp.Service, message string) (err error) {
	if err := s.SetTemplateString("HTML", "<pre>{{html .message}}</pre>"); err != nil {
		return err
	}
	params := types.Params{"subject": subject(message)}
	var refused []string
	for i, to := range s.Config.ToAddresses {
		params["to"] = to
		failed := firstFailure(s.SendContext(ctx, message, &params))
		// shoutrrr does not look at what the server offers, and Microsoft 365 offers only LOGIN.
		if failedAt(failed, smtp.FailAuthenticating) && s.Config.Auth == smtp.AuthPlain {
			s.Config.Auth = smtp.AuthLogin
			failed = firstFailure(s.SendContext(ctx, message, &params))
		}
		if failed == nil || failedAt(failed, smtp.FailClosingSession) { // it is accepted already
			continue
		}
		if i == 0 && !failedAt(failed, smtp.FailSendRecipient) {
			return failed // the others would fail alike, and many wrong logins lock an account
		}
		refused, err = append(refused, strconv.Itoa(i+1)), failed
	}
	if len(refused) == 0 || len(refused) == len(s.Config.ToAddresses) {
		return err
	}
	return partialError(fmt.Sprintf("delivered, except to recipient %s of %d", strings.Join(refused, ", "),
		len(s.Config.ToAddresses)))
}

// firstFailure leaves out what else has gone wrong in a session after a refused recipient.
func firstFailure(err error) error {
	all, isJoined := errors.Unwrap(err).(interface{ Unwrap() []error })
	if isJoined && failedAt(err, smtp.FailSendRecipient) {
		return all.Unwrap()[0]
	}
	return err
}

// failedAt reports whether a session has failed at a step. shoutrrr does not export the type of the steps.
func failedAt[Step comparable](err error, step Step) bool {
	failure, ok := errors.AsType[interface {
		error
		ID() Step
	}](err)
	return ok && failure.ID() == step
}

// partialError is returned for a message that some recipients have got. A retry would repeat it for them.
type partialError string

func (p partialError) Error() string { return string(p) }
