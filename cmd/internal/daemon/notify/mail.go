package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"html"
	"mime"
	"net"
	netmail "net/mail"
	"net/smtp"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	mailurl "github.com/nicholas-fedor/shoutrrr/pkg/services/email/smtp"
)

// sendMail delivers a message with the settings of an smtp:// URL. shoutrrr's own sender lacks AUTH LOGIN,
// and reaches no recipient after a refused one.
func sendMail(ctx context.Context, cfg *mailurl.Config, message string) error {
	cfg.FixEmailTags()
	dialer := net.Dialer{Timeout: cfg.Timeout}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(cfg.Host, strconv.Itoa(int(cfg.Port))))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	c, err := openSession(conn, cfg)
	if err != nil {
		return err
	}
	if auth := chooseAuth(c, cfg); auth != nil {
		if err := c.Auth(auth); err != nil {
			return fmt.Errorf("authenticate: %w", err)
		}
	}
	var refused []string
	for i, to := range cfg.ToAddresses {
		if failed := mailTo(c, cfg, to, message); failed != nil {
			refused, err = append(refused, strconv.Itoa(i+1)), failed
			_ = c.Reset() // if that fails, so does the next recipient
		}
	}
	_ = c.Quit() // the messages are accepted already
	if len(refused) == 0 || len(refused) == len(cfg.ToAddresses) {
		return err
	}
	return partialError(fmt.Sprintf("delivered, except to recipient %s of %d", strings.Join(refused, ", "),
		len(cfg.ToAddresses)))
}

// partialError is returned for a message that some recipients have got. A retry would repeat it for them.
type partialError string

func (p partialError) Error() string { return string(p) }

// openSession greets the server, and starts TLS.
func openSession(conn net.Conn, cfg *mailurl.Config) (*smtp.Client, error) {
	secure := &tls.Config{ServerName: cfg.Host, MinVersion: tls.VersionTLS12}
	secure.InsecureSkipVerify = cfg.SkipTLSVerify //nolint:gosec // only if the URL asks for it
	implicit := cfg.Encryption == mailurl.EncImplicitTLS ||
		cfg.Encryption == mailurl.EncAuto && cfg.Port == mailurl.ImplicitTLSPort
	if implicit {
		conn = tls.Client(conn, secure)
	}
	c, err := smtp.NewClient(conn, cfg.Host)
	if err != nil {
		return nil, err
	}
	name := cfg.ClientHost
	if name == "auto" {
		name, _ = os.Hostname()
	}
	if err := c.Hello(cmp.Or(name, "localhost")); err != nil || implicit || !cfg.UseStartTLS {
		return c, err
	}
	if offered, _ := c.Extension("STARTTLS"); offered {
		return c, c.StartTLS(secure)
	}
	if cfg.RequireStartTLS {
		return nil, errors.New("tls: the server does not offer STARTTLS")
	}
	return c, nil
}

func chooseAuth(c *smtp.Client, cfg *mailurl.Config) smtp.Auth {
	switch cfg.Auth {
	case mailurl.AuthNone:
		return nil
	case mailurl.AuthCRAMMD5:
		return smtp.CRAMMD5Auth(cfg.Username, cfg.Password)
	case mailurl.AuthOAuth2:
		return mailurl.OAuth2Auth(cfg.Username, cfg.Password)
	}
	plain := smtp.PlainAuth("", cfg.Username, cfg.Password, cfg.Host)
	_, list := c.Extension("AUTH")
	offered := strings.Fields(strings.ToUpper(list))
	if slices.Contains(offered, "LOGIN") && !slices.Contains(offered, "PLAIN") {
		return &loginAuth{plain: plain, answers: []string{cfg.Username, cfg.Password}}
	}
	return plain
}

// loginAuth is AUTH LOGIN. Servers word their two prompts differently, so only the order counts.
type loginAuth struct {
	plain   smtp.Auth
	answers []string
}

// Start implements smtp.Auth. Like PLAIN, it sends no password over a network without TLS.
func (a *loginAuth) Start(server *smtp.ServerInfo) (string, []byte, error) {
	_, _, err := a.plain.Start(server)
	return "LOGIN", nil, err
}

// Next implements smtp.Auth.
func (a *loginAuth) Next(_ []byte, more bool) (answer []byte, err error) {
	switch {
	case !more:
	case len(a.answers) == 0:
		err = errors.New("unexpected third prompt")
	default:
		answer, a.answers = []byte(a.answers[0]), a.answers[1:]
	}
	return answer, err
}

func mailTo(c *smtp.Client, cfg *mailurl.Config, to, message string) error {
	if err := c.Mail(cfg.FromAddress); err != nil {
		return err
	}
	if err := c.Rcpt(to); err != nil {
		return err
	}
	w, err := c.Data()
	if err != nil {
		return err
	}
	kind, text := "plain", message
	if cfg.UseHTML {
		kind, text = "html", "<pre>"+html.EscapeString(message)+"</pre>"
	}
	_, err = fmt.Fprintf(w, "From: %s\nTo: %s\nSubject: %s\nDate: %s\nMIME-Version: 1.0\nContent-Type: text/%s; charset=UTF-8\n\n%s",
		&netmail.Address{Name: cfg.FromName, Address: cfg.FromAddress}, to,
		mime.QEncoding.Encode("utf-8", subject(message)), time.Now().Format(time.RFC1123Z), kind, text)
	return errors.Join(err, w.Close())
}
