package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/backups"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
)

type createOptions struct {
	local, adopt bool
	file         source.File
	dir          string
	failOnBreak  bool
	keep         keepOptions

	afterBreak bool   // a plain restore would refuse the new backup
	setAside   string // why an imported file does not count
}

func createCommand() *command.Spec {
	o := new(createOptions)
	return &command.Spec{
		Name:    "create",
		Summary: "take one backup now",
		Help: `Streams a snapshot from the healthiest member, compresses and encrypts it,
verifies it and stores it. The backup exists once its ID is printed.`,
		Details: `Followers are preferred to the leader. Without quorum any surviving member is
used, and the backup says so. With --from-file, that file is stored instead of a new snapshot;
an encrypted one needs --identity.

--from-dir imports every snapshot below a directory, and skips those that the store already has.
These files never become the default restore point. They are kept for 30 days, and then by their
own dates. A file whose date is a guess stays until you release it. It exits with 3 if a file fails. See docs/start/from-cron.md.`,
		Examples: []string{
			"steward backup create",
			`steward backup create --keep 90d --note "before 1.35"`,
			"steward backup create --store /var/backups/etcd --no-encryption",
			`steward backup create --store s3://backups/prod --recipient age1... \
   --endpoints https://m1:2379 --cacert ca.crt --cert m1.crt --key m1.key`,
		},
		Flags: append([]*command.Flag{
			command.Bool(&o.local, "local", "use the member of the first endpoint, not the healthiest"),
			command.Bool(&o.adopt, "adopt",
				"accept this cluster's data after a break in history, or a --from-file of other members"),
			command.Bool(&o.failOnBreak, "fail-on-break", "store the backup, but exit with 3 after a break in history"),
			command.String(&o.dir, "from-dir", "import the old snapshots below this `DIR`"),
		}, append(o.keep.flags("keep"), command.FileFlags(&o.file)...)...),
		Uses:      command.Store | command.Azure | command.Etcd | command.Sealing | command.Spool,
		Operation: backups.TakeOperation, Preserves: true,
		Run: o.run,
	}
}

func (o *createOptions) run(ctx context.Context, s *command.Call) error {
	session.BoundMemory()
	if err := cmp.Or(o.checkFlags(s), o.keep.check(s)); err != nil {
		return err
	}
	begun := time.Now()
	if s.IsSet(session.Store) && setup.CreateLocal(s.Config.Store) {
		s.Note("created %s; it is lost with this machine, so keep a copy elsewhere", s.Config.Store)
	}
	if err := o.checkNeeds(s); err != nil {
		return err
	}
	if o.dir != "" {
		return o.importDirectory(ctx, s)
	}
	create := o.takeSnapshot
	if o.file.Name != "" {
		create = o.importFile
	}
	m, err := create(ctx, s)
	if err != nil {
		return err
	}
	var kept retention.Keep
	if o.keep.length > 0 {
		r, err := s.IntactRepository(ctx)
		if err == nil {
			kept, err = o.keep.put(ctx, s, r, m)
		}
		if err != nil {
			return fail.Hint(fmt.Errorf("backup %s is stored, but not kept: %w", m.ID, err),
				fail.AdviceOf(err).Or(hint.F("{steward backup keep %s --for %q}", m.ID, o.keep.typed)))
		}
	}
	if o.setAside != "" {
		defer s.Alert("the file does not count as a backup: %s; only --id %s selects it", o.setAside, m.ID)
	} else if !o.afterBreak && !timeline.IsImport(m) {
		defer session.NoteHowToRestore(s.Session, m)
	}
	err = s.Answer(m, func(p *term.Page) {
		p.Line("%s  revision %d, %s, %s stored as %s, %s, in %s", m.ID, m.Database.Revision,
			term.Counted(int(m.Database.Keys), "key", "keys"), term.Bytes(m.Database.Size),
			term.Bytes(m.Object.Size), m.Confirmation, term.Seconds(time.Since(begun).Seconds()))
		if kept.ID != "" {
			keptLine(p, kept)
		}
	})
	if err == nil && o.failOnBreak && (o.afterBreak || timeline.IsVariant(m)) {
		return session.Wanting(hint.F("{steward backup list}"), "the backup is stored, but data may be lost")
	}
	return err
}

func (o *createOptions) checkFlags(c *command.Call) error {
	switch {
	case o.failOnBreak && o.file.Name != "":
		return c.Usage("--fail-on-break cannot be combined with --from-file")
	case !c.Given(&o.dir):
		return o.file.Check(c.Session)
	case o.dir == "":
		return c.Usage("--from-dir is empty")
	}
	for _, flag := range []command.Variable{&o.file.Name, &o.local, &o.adopt, &o.failOnBreak, &o.keep.typed} {
		if c.Given(flag) {
			return c.Usage("%s cannot be combined with --from-dir", c.FlagName(flag))
		}
	}
	return nil
}

func (o *createOptions) takeSnapshot(ctx context.Context, s *command.Call) (*object.Manifest, error) {
	taken, err := backups.Take(ctx, s.Session,
		backups.TakeOptions{Local: o.local, Adopt: o.adopt, MustCheck: o.failOnBreak})
	o.afterBreak = taken.AfterBreak
	return taken.Manifest, err
}

func (o *createOptions) importFile(ctx context.Context, s *command.Call) (*object.Manifest, error) {
	f, err := o.file.Open(ctx, s.Session)
	if err != nil {
		return nil, foreign.Wanting(err)
	}
	defer f.Close()
	s.Note("importing %s", f)
	return session.ImportFile(ctx, s.Session, backup.ImportOptions{
		File: f.DB, Adopt: o.adopt, SetAside: func(why string) { o.setAside = why },
	})
}

// backupNeeds collects what `backup create` lacks, and the commands that supply it.
type backupNeeds struct {
	problems []error
	before   []hint.Text // commands to run first
	flags    []hint.Text // to add; no words of the command, since one can be a substitution
}

// checkNeeds names everything that is missing at once, without using the network or changing anything.
// The exit code is that of the first problem.
func (o *createOptions) checkNeeds(s *command.Call) error {
	var n backupNeeds
	n.checkRecipients(s)
	n.checkStore(s)
	n.checkDirectories(s)
	if len(n.flags) == 0 {
		return nil // the store reports a missing directory itself
	}
	var hints []hint.Text
	for _, err := range n.problems {
		hints = append(hints, fail.AdviceOf(err))
	}
	if at := assumedEndpoints(s); at != "" && o.file.Name == "" && o.dir == "" {
		hints = append(hints, hint.F("set --endpoints unless etcd is at %s", at))
	}
	err := fail.New(fail.ExitCode(n.problems[0]), errors.Join(n.problems...), "")
	again := hint.F("%s %s", s.Again(), hint.Join(" ", n.flags...))
	return session.HintWithExample(err, hints, append(n.before, again)...)
}

func (n *backupNeeds) checkRecipients(s *command.Call) {
	if e := s.Config.Encryption; e.None || len(e.Recipients) > 0 || e.RecipientsFile != "" {
		return
	}
	key := hint.Plain(session.OwnRecipient(cmp.Or(append(s.IdentityFiles(), session.ExampleIdentity)...)))
	if key.IsZero() {
		file := session.UnusedName(session.ExampleIdentity)
		n.before = append(n.before, hint.F("{steward identity new %s}", file))
		key = hint.F(`"$({grep -o %s %s})"`, "age1.*", file)
	}
	_, err := s.Config.Recipients()
	n.problems, n.flags = append(n.problems, err), append(n.flags, hint.F("--recipient %s", key))
}

func (n *backupNeeds) checkStore(s *command.Call) {
	if s.Config.Store == "" {
		_, err := s.Config.StoreConfig()
		n.problems, n.flags = append(n.problems, err), append(n.flags, hint.Plain("--store "+session.ExampleStore))
		n.before = append(n.before, session.MkdirHint(session.ExampleStore))
	} else if dir := missingStoreDir(s.Config.Store); dir != "" {
		n.problems = append(n.problems, fail.Hint(fmt.Errorf("directory %s does not exist", dir),
			"mount the store's disk, or create the directory"))
		n.before = append(n.before, session.MkdirHint(dir))
	}
}

// checkDirectories finds what a user without a writable home lacks.
func (n *backupNeeds) checkDirectories(s *command.Call) {
	err := rootdir.CheckCreatable(s.Config.Trust.KeyFile)
	if err != nil && !s.IsSet(session.SigningKeyFile) {
		n.problems = append(n.problems, fail.Hint(fmt.Errorf("no directory for the signing key: %w", err),
			"set --signing-key-file (trust.key_file) to a file that later commands can use again"))
		n.flags = append(n.flags, hint.Plain("--signing-key-file signing-key"))
	}
	cl, err := s.Cluster()
	if err != nil || s.Given(&s.Flags.SpoolDir) || rootdir.CheckWritable(cl.Snapshot.Spool) == nil {
		return
	}
	dir, err := session.UserSpoolDir()
	if err == nil {
		err = fail.Hint(rootdir.CheckWritable(dir), "set --spool-dir to a directory for temporary files")
	}
	if err != nil {
		n.problems, n.flags = append(n.problems, err), append(n.flags, hint.Plain("--spool-dir spool"))
	}
}

// missingStoreDir returns the directory of a store if it does not exist, and otherwise "".
func missingStoreDir(url string) string {
	dir := store.Directory(url)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return dir
}

// assumedEndpoints returns etcd's endpoints if they are only a default, and otherwise "".
func assumedEndpoints(s *command.Call) string {
	all := s.Config.Effective()
	i := slices.IndexFunc(all, func(f config.Setting) bool {
		return f.Field == "clusters[0].endpoints" && f.From == "default"
	})
	if i < 0 {
		return ""
	}
	return all[i].Value
}
