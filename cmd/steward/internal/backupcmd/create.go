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
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/examiner"
	"etcd-steward/cmd/steward/internal/fromfile"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
)

type createOptions struct {
	local, adopt bool
	file         fromfile.Options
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
		}, append(o.keep.flags("keep"), o.file.Flags()...)...),
		Uses:    command.Store | command.Azure | command.Etcd | command.Sealing | command.Spool,
		Changes: command.ChangesBackups, Preserves: true,
		Run: o.run,
	}
}

func (o *createOptions) run(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
	if err := cmp.Or(o.checkFlags(s.Call), o.keep.check(s.Call)); err != nil {
		return err
	}
	begun := time.Now()
	if s.Given(&s.Flags.Store) && setup.CreateLocal(s.Config.Store) {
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
	if o.adopt && o.file.Name == "" {
		acceptFounding(s, m)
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
		defer command.NoteHowToRestore(s, m)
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
		return command.Wanting(hint.F("{steward backup list}"), "the backup is stored, but data may be lost")
	}
	return err
}

// acceptFounding keeps the acceptance on this master too, where it also holds while the store is down.
func acceptFounding(s *command.Session, adopted *object.Manifest) {
	m := s.Machine()
	e, err := m.Named(s.EtcdName())
	if err != nil || e == nil {
		return
	}
	id, err := m.Whose(e)
	if err == nil && id.Cluster == uint64(adopted.Timeline.Cluster) {
		_ = examiner.FoundingOf(m, e).Accept(s.StateDir()) // only root can; others have the store's record
	}
}

func (o *createOptions) checkFlags(c *command.Call) error {
	switch {
	case o.failOnBreak && o.file.Name != "":
		return c.Usage("--fail-on-break cannot be combined with --from-file")
	case !c.Given(&o.dir):
		return o.file.Check(c)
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

// Create takes a backup as `steward backup create` does without flags of its own, and prints no result.
func Create(ctx context.Context, s *command.Session) (*object.Manifest, error) {
	command.BoundMemory()
	return new(createOptions).takeSnapshot(ctx, s)
}

func (o *createOptions) takeSnapshot(ctx context.Context, s *command.Session) (*object.Manifest, error) {
	job, err := s.CreateOptions(ctx)
	if err != nil {
		return nil, err
	}
	job.Adopt, job.Progress = o.adopt, s.Bars.Update
	job.Cluster.Local = job.Cluster.Local || o.local
	m, err := backup.Create(ctx, job)
	if err != nil {
		return nil, err
	}
	AddKit(ctx, s, job.Repo)
	if o.afterBreak, err = source.WarnOfBreaks(ctx, s, job.Repo); err != nil && o.failOnBreak {
		return nil, fmt.Errorf("backup %s is stored, but not checked for a break in history: %w", m.ID, err)
	}
	return m, nil
}

func (o *createOptions) importFile(ctx context.Context, s *command.Session) (*object.Manifest, error) {
	f, err := o.file.Open(ctx, s)
	if err != nil {
		return nil, foreign.Wanting(err)
	}
	defer f.Close()
	s.Note("importing %s", f)
	return command.ImportFile(ctx, s, backup.ImportOptions{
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
func (o *createOptions) checkNeeds(s *command.Session) error {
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
	return command.HintWithExample(err, hints, append(n.before, again)...)
}

func (n *backupNeeds) checkRecipients(s *command.Session) {
	if e := s.Config.Encryption; e.None || len(e.Recipients) > 0 || e.RecipientsFile != "" {
		return
	}
	key := hint.Plain(command.OwnRecipient(cmp.Or(append(s.IdentityFiles(), command.ExampleIdentity)...)))
	if key.IsZero() {
		file := command.UnusedName(command.ExampleIdentity)
		n.before = append(n.before, hint.F("{steward identity new %s}", file))
		key = hint.F(`"$({grep -o %s %s})"`, "age1.*", file)
	}
	_, err := s.Config.Recipients()
	n.problems, n.flags = append(n.problems, err), append(n.flags, hint.F("--recipient %s", key))
}

func (n *backupNeeds) checkStore(s *command.Session) {
	if s.Config.Store == "" {
		_, err := s.Config.StoreConfig()
		n.problems, n.flags = append(n.problems, err), append(n.flags, hint.Plain("--store "+command.ExampleStore))
		n.before = append(n.before, command.MkdirHint(command.ExampleStore))
	} else if dir := missingStoreDir(s.Config.Store); dir != "" {
		n.problems = append(n.problems, fail.Hint(fmt.Errorf("directory %s does not exist", dir),
			"mount the store's disk, or create the directory"))
		n.before = append(n.before, command.MkdirHint(dir))
	}
}

// checkDirectories finds what a user without a writable home lacks.
func (n *backupNeeds) checkDirectories(s *command.Session) {
	err := rootdir.CheckCreatable(s.Config.Trust.KeyFile)
	if err != nil && !s.Given(&s.Flags.SigningKeyFile) {
		n.problems = append(n.problems, fail.Hint(fmt.Errorf("no directory for the signing key: %w", err),
			"set --signing-key-file (trust.key_file) to a file that later commands can use again"))
		n.flags = append(n.flags, hint.Plain("--signing-key-file signing-key"))
	}
	cl, err := s.Cluster()
	if err != nil || s.Given(&s.Flags.SpoolDir) || rootdir.CheckWritable(cl.Snapshot.Spool) == nil {
		return
	}
	dir, err := command.UserSpoolDir()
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
func assumedEndpoints(s *command.Session) string {
	all := s.Config.Effective()
	i := slices.IndexFunc(all, func(f config.Setting) bool {
		return f.Field == "clusters[0].endpoints" && f.From == "default"
	})
	if i < 0 {
		return ""
	}
	return all[i].Value
}
