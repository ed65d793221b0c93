package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
)

// daemonConfig returns the configuration without flags and variables, as the daemon sees it.
func daemonConfig() (*config.Config, error) { return config.Resolve(daemonSources()) }

func daemonSources() config.Options {
	return config.Options{
		Path: config.DefaultPath, Optional: true, LookupEnv: func(string) (string, bool) { return "", false },
	}
}

// backedUpEtcd returns the etcd that the store's backups are of, if --etcd names another one. Flags that do
// not resolve yet are reported later.
func (u *setupRun) backedUpEtcd(ctx context.Context) string {
	trial, err := u.For(u.Target)
	if err != nil {
		return ""
	}
	_ = session.AskStoreForEtcd(ctx, trial)
	return trial.Sources.BackedUp
}

func (u *setupRun) readConfig(ctx context.Context) (err error) {
	sources := daemonSources()
	if u.IsSet(session.Etcd) {
		u.Sources.BackedUp = u.backedUpEtcd(ctx)
		sources.BackedUp = u.Sources.BackedUp
	}
	u.before, err = config.Resolve(sources)
	if err != nil {
		return fail.Hint(err, fail.AdviceOf(err).Or(hint.F("correct it, or set it aside: {steward setup --undo}")))
	}
	u.enrollment = setup.Enrollment{Host: session.Hostname(), Before: u.before}
	if err := u.choosePrimary(); err != nil {
		return err
	}
	if u.before.Encryption.None && u.IsSet(session.Recipients) && !u.IsSet(session.NoEncryption) {
		return u.setFlag(session.NoEncryption, "false")
	}
	return u.Reconfigure()
}

// setFlag treats an answer like a flag.
func (u *setupRun) setFlag(flag session.Setting, value string) error {
	u.Set(flag, value)
	return u.Reconfigure()
}

// originOf returns where a field's value came from, in the words of `config show`.
func (u *setupRun) originOf(field string) string {
	all := u.Config.Effective()
	return all[slices.IndexFunc(all, func(s config.Setting) bool { return s.Field == field })].From
}

// isPassed reports whether a field's value came from a flag or a variable, which the daemon does not have.
func (u *setupRun) isPassed(field string) bool {
	from := u.originOf(field)
	return strings.HasPrefix(from, "--") || strings.HasPrefix(from, config.Variable)
}

// An asker is term.Ask or term.AskSecret.
type asker func(in io.Reader, out io.Writer, prompt string) (string, error)

// askUntilValid asks a question again if accept rejects the answer.
func (u *setupRun) askUntilValid(ctx context.Context, ask asker, prompt string, accept func(string) error,
) error {
	for try := 1; ; try++ {
		text, err := session.Typed(ctx, u.Session,
			func() (string, error) { return ask(u.Stdin, u.Stderr, prompt) })
		if err != nil {
			return err
		}
		if err = accept(text); err == nil || try == session.CodeTries {
			return err
		}
		u.Note("%v", err)
	}
}

// findEtcd checks that etcd answers, and decides what the daemon needs to reach it.
func (u *setupRun) findEtcd(ctx context.Context) error {
	cl, err := u.Cluster()
	if err != nil {
		return err
	}
	etcd, err := cl.Etcd()
	if err != nil {
		return err
	}
	u.lookAtEtcd = func(ctx context.Context) (*probe.View, error) {
		ctx, cancel := context.WithTimeout(ctx, 4*session.SurveyTimeout)
		defer cancel()
		return probe.Look(ctx, etcd.Access, probe.Options{})
	}
	var members []*probe.Answer
	view, err := u.lookAtEtcd(ctx)
	if err == nil {
		members, err = view.OneCluster()
	}
	if err != nil {
		return fail.Hint(err, hint.F("start etcd, or name it with --endpoints, --cacert, --cert and --key; "+
			"on an empty master, instead: %s", hint.F("{steward recover --card-file FILE}").Elsewhere()))
	}
	if !u.service.Active { // a daemon that runs may have a login that this command lacks
		if err := probe.CheckUser(ctx, etcd.Access, view, members[0].MemberID); err != nil {
			return err
		}
	}
	u.etcd = timeline.ClusterOf(members[0], 0, session.Hostname())
	u.Note("etcd %s at %s: cluster %s, %s", members[0].Version, strings.Join(cl.Endpoints, ", "),
		u.etcd.ID, term.Counted(len(members[0].Members), "member", "members"))

	a := &u.answers
	a.Cluster, a.Username = cl.Name, cl.Username
	// The daemon may be unable to read etcd's settings. Then it assumes loopback.
	assumed := []string{"http://127.0.0.1:2379"}
	if cl.TLS != (host.ClientTLS{}) {
		assumed = []string{"https://127.0.0.1:2379"}
	}
	if !slices.Equal(cl.Endpoints, assumed) || u.EtcdName() != "" || u.IsSet(session.Endpoints) {
		a.Endpoints = cl.Endpoints
	}
	if cl.Username != "" && (cl.PasswordFile == "" || u.isPassed("clusters[0].password_file")) &&
		!probe.SecondPasswordIn(etcd.DialOptions).IsAccepted() {
		a.Password = []byte(etcd.Password + "\n")
	}
	return u.passClientFiles(cl.TLS)
}

// passClientFiles makes etcd's client files credentials, unless the configuration names them.
func (u *setupRun) passClientFiles(files host.ClientTLS) (err error) {
	passed, named := false, files.ServerName != ""
	for _, field := range []string{"clusters[0].tls.ca", "clusters[0].tls.cert", "clusters[0].tls.key"} {
		passed = passed || u.isPassed(field)
		named = named || strings.HasPrefix(u.originOf(field), config.DefaultPath)
	}
	if named {
		return nil
	}
	for _, file := range []*string{&files.CA, &files.Cert, &files.Key} {
		if *file == "" {
			continue
		}
		if filepath.Dir(filepath.Dir(*file)) == filepath.Dir(config.DefaultPath) { // a link of an earlier run
			target, _ := os.Readlink(*file)
			if filepath.IsAbs(target) {
				*file = target
			}
		}
		if *file, err = filepath.Abs(*file); err != nil {
			return err
		}
	}
	u.answers.TLS, u.answers.LinkTLS = files, passed && files != u.before.Clusters[0].TLS
	return nil
}

// askName asks only on a machine without a configuration, since a later change begins a new repository.
func (u *setupRun) askName(ctx context.Context) error {
	if !u.Interactive() || u.Config.Store != "" || u.before.Path() != "" || u.ClusterName() != "" {
		return nil
	}
	return u.askUntilValid(ctx, term.Ask, keeping("Name of this cluster:", config.DefaultCluster),
		func(text string) error {
			if u.answers.Cluster = cmp.Or(text, config.DefaultCluster); text != "" {
				return u.setFlag(session.Cluster, text)
			}
			u.Unset(session.Cluster)
			return u.Reconfigure()
		})
}

func (u *setupRun) askStore(ctx context.Context) (err error) {
	if u.Config.Store == "" && !u.Interactive() {
		return fail.New(fail.Usage, errors.New("no store configured"),
			"add --store with s3://bucket/prefix, az://container/prefix, or a directory")
	}
	if u.Config.Store == "" {
		const prompt = "Store for backups (s3://bucket/prefix, az://container/prefix, or a directory):"
		if err := u.askFlag(ctx, session.Store, prompt); err != nil {
			return err
		}
		if err := u.askServer(ctx); err != nil {
			return err
		}
	}
	a, s3 := &u.answers, u.Config.S3
	a.Store, a.Endpoint, a.Region = u.Config.Store, s3.Endpoint, s3.Region
	a.SSE, a.KMSKey = s3.SSE, s3.KMSKey
	if u.isPassed("s3.path_style") {
		a.PathStyle = &s3.PathStyle
	}
	if u.isPassed("s3.ca_file") {
		a.StoreCA, err = rootdir.ReadNamed(s3.CAFile, rootdir.MaxPEM)
	}
	return fail.New(fail.Usage, err, "--s3-ca-file takes a file with certificates in PEM")
}

// askFlag asks for the value of a flag. Only the store cannot be empty.
func (u *setupRun) askFlag(ctx context.Context, flag session.Setting, prompt string) error {
	u.typed.flags = append(u.typed.flags, typedFlag{flag, prompt})
	return u.askValue(ctx, flag, prompt)
}

// askValue leaves the flag as it is after an empty answer.
func (u *setupRun) askValue(ctx context.Context, flag session.Setting, prompt string) error {
	return u.askUntilValid(ctx, term.Ask, prompt, func(text string) error {
		switch {
		case text != "":
			return u.setFlag(flag, text)
		case flag == session.Store && u.Value(flag) == "":
			return u.Usage("a store is required")
		}
		return nil
	})
}

func (u *setupRun) askServer(ctx context.Context) error {
	s3 := u.Config.S3
	if store.AbilitiesOfURL(u.Config.Store).Settings != store.S3Block || s3.Endpoint != "" || s3.Region != "" {
		return nil
	}
	if err := u.askFlag(ctx, session.S3Endpoint, "URL of the S3 server (empty: AWS):"); err != nil {
		return err
	}
	switch s3 = u.Config.S3; {
	case s3.Endpoint == "":
		return u.askFlag(ctx, session.S3Region, "Region of the bucket:")
	case strings.HasPrefix(s3.Endpoint, "https:") && s3.CAFile == "":
		return u.askFlag(ctx, session.S3CAFile, "File with the server's CA (empty: a public CA):")
	}
	return nil
}

// findKeys chooses the daemon's S3 keys. Those that it has are replaced only by a flag: the environment may
// have an operator's keys, with more rights. Without any, the role of an EC2 instance remains.
func (u *setupRun) findKeys(ctx context.Context) (err error) {
	a := &u.answers
	if login := store.AbilitiesOfURL(a.Store).Settings; login == store.AzureBlock {
		return u.findAzureLogin()
	} else if login != store.S3Block {
		return nil
	}
	found, place := store.FindAWSKeys(ctx, u.Config.S3.Profile, !u.options.IsRecovery)
	if a.Endpoint == "" {
		a.Region = cmp.Or(a.Region, found.Region)
	}
	profile, stored := u.IsSet(session.S3Profile), u.machine.StoredKeys()
	switch {
	case u.typed.keys.ID != "":
		a.Keys = u.typed.keys
	case a.Keys != config.S3Keys{}: // of an earlier try
	case u.options.Keys != config.S3Keys{}:
		a.Keys = u.options.Keys
	case !profile && strings.HasPrefix(u.originOf("s3.access_key_id_file"), config.DefaultPath):
	case !profile && stored != config.S3Keys{}:
		a.Keys = stored
	case found.SessionToken != "":
		return fail.Refused(fmt.Errorf("the S3 keys in %s are temporary: backups would stop when they expire",
			place), "pass permanent keys with --s3-keys-file FILE")
	case found.AccessKeyID != "":
		u.Note("using the S3 keys in %s", place)
		a.Keys = config.S3Keys{ID: found.AccessKeyID, Secret: found.SecretAccessKey}
	case profile:
		return u.Usage("no keys found in %s", place)
	case u.Interactive():
		rights := "to read, write, list and delete in the bucket, until you harden the cluster"
		if a.Janitor {
			rights = "the permissions of the roles janitor and restore"
		}
		u.Note("stewardd keeps the following keys. It needs %s (docs/start/hardening.md).", rights)
		err = u.askKeys(ctx)
		a.Keys = u.typed.keys
	}
	return err
}

func (u *setupRun) askKeys(ctx context.Context) error {
	k := &u.typed.keys
	prompt := keeping("S3 access key ID (empty: the role of this EC2 instance):", k.ID)
	err := u.askUntilValid(ctx, term.Ask, prompt, func(text string) error {
		k.ID = cmp.Or(text, k.ID)
		return nil
	})
	if err != nil || k.ID == "" {
		return err
	}
	return u.askUntilValid(ctx, term.AskSecret, "S3 secret key (input is hidden):", func(text string) error {
		if k.Secret = text; text == "" {
			return u.Usage("the secret key is empty")
		}
		return nil
	})
}

// typedAnswers are what a person has typed about the store. Only the store can tell a typo in them.
type typedAnswers struct {
	flags []typedFlag // the store is the first
	keys  config.S3Keys
}

// A typedFlag is a question whose answer is the value of a flag.
type typedFlag struct {
	flag   session.Setting
	prompt string
}

// reachStore asks for the store and opens it. After a failure it asks again, and offers the earlier answers.
func (u *setupRun) reachStore(ctx context.Context) error {
	for try := 1; ; try++ {
		for _, step := range []func(context.Context) error{u.askStore, u.checkShare, u.findKeys} {
			if err := step(ctx); err != nil {
				return err
			}
		}
		problem := u.readRepository(ctx)
		if problem == nil || ctx.Err() != nil || try == session.CodeTries {
			return problem
		}
		isAsked, err := u.askAgain(ctx, problem)
		if !isAsked {
			return problem
		}
		if err != nil {
			return err
		}
	}
}

// askAgain repeats the questions whose answers can have caused a problem, and reports whether there are any.
func (u *setupRun) askAgain(ctx context.Context, problem error) (isAsked bool, err error) {
	flags := u.typed.flags
	if errors.Is(problem, store.BadCredentials) {
		flags = nil
	}
	isOfKeys := u.typed.keys.ID != "" && (errors.Is(problem, store.BadCredentials) || errors.Is(problem, store.Denied))
	if len(flags) == 0 && !isOfKeys {
		return false, nil
	}
	u.Note("%v", problem)
	if isOfKeys {
		u.Note("The server refuses these S3 keys. Is there a typo in them?")
	}
	kind := store.AbilitiesOfURL(u.Config.Store).Settings
	for _, q := range flags {
		if err := u.askValue(ctx, q.flag, keeping(q.prompt, u.Value(q.flag))); err != nil {
			return true, err
		}
		if store.AbilitiesOfURL(u.Config.Store).Settings != kind {
			return true, u.askOtherKind(ctx)
		}
	}
	if isOfKeys {
		err = u.askKeys(ctx)
	}
	return true, err
}

// askOtherKind follows a store of another kind, to which the other answers do not apply.
func (u *setupRun) askOtherKind(ctx context.Context) error {
	for _, q := range u.typed.flags[1:] {
		u.Unset(q.flag)
	}
	u.typed = typedAnswers{flags: u.typed.flags[:1]}
	u.answers.Keys = config.S3Keys{}
	u.answers.StoreCA = nil
	if err := u.Reconfigure(); err != nil {
		return err
	}
	return u.askServer(ctx)
}

// keeping turns a prompt into one whose empty answer keeps an earlier value.
func keeping(prompt, earlier string) string {
	if earlier == "" {
		return prompt
	}
	subject, _, _ := strings.Cut(strings.TrimSuffix(prompt, ":"), " (")
	return fmt.Sprintf("%s (empty: %s):", subject, earlier)
}
