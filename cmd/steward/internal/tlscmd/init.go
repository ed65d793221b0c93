package tlscmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/certificates"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
)

type initOptions struct {
	name, keyType, validity string
	ca                      certificates.CAOptions // to adopt
	copyToStore             bool
}

func initCommand() *command.Spec {
	o := new(initOptions)
	return &command.Spec{
		Name: "init", Args: "[DIR]", Summary: "create a CA for etcd, or adopt an existing one",
		Help: `Writes ca.crt and ca.key.age to DIR (default: ./etcd-ca), which must be new or empty.
The key is encrypted to --recipient, or else to the recipients of the backups. Only --no-encryption writes it
in plaintext. Keep DIR off the masters.`,
		Details: `Other commands use an existing CA in place, with --ca. Here, --ca copies it to DIR and
encrypts its key.`,
		Examples: []string{"steward tls init --recipient age1...", "steward tls init --ca /etc/kubernetes/pki/etcd"},
		Flags: []*command.Flag{
			command.String(&o.name, "name", "common `NAME` of the CA (default: etcd-ca and the time)"),
			keyTypeFlag(&o.keyType),
			command.String(&o.validity, "validity", "`DURATION` of the CA, as in 5y (default: 10y)"),
			command.String(&o.ca.Path, "ca", "`DIR` or file of an existing CA to adopt"),
			caKeyFlag(&o.ca),
			command.Bool(&o.copyToStore, "copy-to-store", "also put the certificate and the encrypted key in the store"),
		},
		Uses:      command.Store | command.Sealing | command.Opening,
		Changes:   session.ChangesSystem,
		Configure: keepBackupEncryption,
		Run:       o.run,
	}
}

// keepBackupEncryption lets --recipient and --no-encryption apply to the CA's key, whatever is configured for
// backups.
func keepBackupEncryption(_ *session.Session, o *config.Options) {
	o.Flags = slices.DeleteFunc(o.Flags, func(f config.Flag) bool { return strings.HasPrefix(f.Field, "encryption.") })
}

func declinesEncryption(c *command.Call) bool { return c.Value(session.NoEncryption) == "true" }

type initAnswer struct {
	Subject   string    `json:"subject"`
	NotAfter  time.Time `json:"not_after"`
	SHA256    string    `json:"sha256"`
	Cert      string    `json:"cert"`
	Key       string    `json:"key"`
	Encrypted bool      `json:"encrypted"`
	Stored    string    `json:"stored,omitempty"`
}

func (o *initOptions) run(ctx context.Context, s *command.Call) error {
	dir := cmp.Or(s.Arg(0), pki.DefaultCADir)
	if err := checkNewCADir(dir); err != nil {
		return o.answerIfCreated(s, dir, err)
	}
	recipients, err := o.caRecipients(s)
	if err != nil {
		return err
	}
	ca, err := o.newOrAdoptedCA(ctx, s)
	if err != nil {
		return err
	}
	files, err := pki.EncodeCA(dir, ca, recipients)
	if err != nil {
		return err
	}
	a := initAnswer{
		Subject: ca.Cert.Subject.String(), NotAfter: ca.Cert.NotAfter,
		Key: files[0].Path, Cert: files[1].Path,
		SHA256: fmt.Sprintf("%x", sha256.Sum256(ca.Cert.Raw)), Encrypted: len(recipients) > 0,
	}
	if o.copyToStore { // first, so that the command can be repeated if the store fails
		if a.Stored, err = storeCA(ctx, s, files); err != nil {
			return err
		}
	}
	if err := pki.WriteFiles(files...); err != nil {
		return err
	}
	protection := "NOT encrypted"
	if a.Encrypted {
		protection = "encrypted to " + term.Counted(len(recipients), "recipient", "recipients")
	}
	return s.Answer(a, func(p *term.Page) {
		p.Fields("CA", a.Subject, "expires", term.Time(a.NotAfter), "SHA-256", a.SHA256,
			"certificate", a.Cert, "key", a.Key+" ("+protection+")", "copy", a.Stored)
		p.Line("The key gives full access to etcd. Back it up, and keep it off the masters.")
	})
}

func checkNewCADir(dir string) error {
	another := hint.F("for a new CA, name another directory: {steward tls init DIR}")
	names, err := rootdir.Names(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if len(names) == 0 {
		return err
	}
	if _, err := pki.LocateCA(dir); err == nil {
		return fail.Refused(fmt.Errorf("%s already has a CA", dir),
			hint.F("other commands use it with --ca %s; %s", term.ShellWord(dir), another))
	}
	return fail.Refused(fmt.Errorf("%s is not empty", dir), another)
}

// caRecipients returns none only for the flag --no-encryption: the configuration speaks for backups alone.
func (o *initOptions) caRecipients(s *command.Call) ([]age.Recipient, error) {
	keys := strings.Fields(strings.ReplaceAll(s.Value(session.Recipients), ",", " "))
	switch e := s.Config.Encryption; {
	case declinesEncryption(s) && s.IsSet(session.Recipients):
		return nil, s.Usage("--recipient cannot be used with --no-encryption")
	case declinesEncryption(s):
		return nil, rejectFlags(s, "with --no-encryption", &o.copyToStore)
	case len(keys) > 0:
		all, err := envelope.ParseRecipients(keys)
		if err != nil {
			return nil, s.Usage("--recipient: %v", err)
		}
		return all, nil
	case len(e.Recipients) == 0 && e.RecipientsFile == "":
		return nil, fail.Refused(errors.New("no age recipients for the CA's key"),
			hint.F("run `{steward identity new ca-identity.txt}` and pass its public key with --recipient, or pass --no-encryption"))
	}
	return s.Config.Recipients()
}

func (o *initOptions) newOrAdoptedCA(ctx context.Context, s *command.Call) (*pki.Authority, error) {
	if s.Given(&o.ca.Path) {
		if err := rejectFlags(s, "with --ca", &o.name, &o.keyType, &o.validity); err != nil {
			return nil, err
		}
		return o.ca.Load(ctx, s.Session, true)
	}
	validity, err := parseValidity(s, o.validity)
	if err = cmp.Or(err, rejectFlags(s, "without --ca", &o.ca.Key)); err != nil {
		return nil, err
	}
	// The time tells the old CA from the new one during a rotation.
	now := time.Now()
	name := cmp.Or(o.name, "etcd-ca-"+now.UTC().Format("20060102-150405"))
	return pki.NewAuthority(name, pki.KeyType(o.keyType), now, validity)
}

// storeCA copies a CA's files to a new directory of the repository, and returns its URL.
func storeCA(ctx context.Context, s *command.Call, files []pki.File) (string, error) {
	cl, err := s.Cluster()
	if err != nil {
		return "", err
	}
	st, err := s.OpenStore(ctx)
	if err != nil {
		return "", err
	}
	r, err := s.Silent().OpenMeant(ctx, st, cl.Name)
	if r == nil { // a damaged identity does not matter here
		return "", err
	}
	st = r.Store()
	dir := path.Join(object.CAPrefix, time.Now().UTC().Format("20060102-150405.000"))
	for _, f := range files {
		src := store.Source{
			Reader: bytes.NewReader(f.Data), Size: int64(len(f.Data)), SHA256: sha256.Sum256(f.Data),
		}
		_, err := st.Put(ctx, path.Join(dir, path.Base(f.Path)), src, store.PutOptions{IfAbsent: true})
		if err != nil {
			return "", fmt.Errorf("copy the CA to the store: %w", err)
		}
	}
	return st.String() + "/" + dir, nil
}

// answerIfCreated turns the refusal of a directory into success if it has the CA that the flags describe.
func (o *initOptions) answerIfCreated(s *command.Call, dir string, refusal error) error {
	at, err := pki.LocateCA(dir)
	if err != nil || at.Key == "" || strings.HasSuffix(at.Key, ".age") == declinesEncryption(s) || o.copyToStore {
		return refusal
	}
	ca, err := pki.LoadCA(dir, pki.KeyOptions{NoKey: true})
	if err != nil || time.Now().After(ca.Cert.NotAfter) || !o.describes(s, ca) {
		return refusal
	}
	s.Note("its key stays as it is, with its earlier recipients; %s", fail.AdviceOf(refusal))
	return plans.AnswerReached(s.Session, dir+" has a CA already")
}

func (o *initOptions) describes(c *command.Call, ca *pki.Authority) bool {
	cert := ca.Cert
	if c.Given(&o.ca.Path) {
		adopted, err := pki.LoadCA(o.ca.Path, pki.KeyOptions{NoKey: true})
		return err == nil && adopted.Cert.Equal(cert)
	}
	const backdated = 24 * time.Hour // at most
	validity, err := parseValidity(c, o.validity)
	return err == nil && (validity == 0 || (cert.NotAfter.Sub(cert.NotBefore)-validity).Abs() <= backdated) &&
		(o.name == "" || o.name == cert.Subject.CommonName) &&
		(o.keyType == "" || pki.KeyType(o.keyType) == pki.KeyTypeOf(cert.PublicKey))
}
