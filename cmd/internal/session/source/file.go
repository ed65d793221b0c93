package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/survivor"
)

// A File is a restore point that needs neither a store nor a configuration: a file, a directory, standard
// input or an S3 object.
type File struct {
	Name          string
	SkipHashCheck bool
}

// Args returns the words that name the same file in another command; none without a file.
func (o *File) Args() []string {
	switch {
	case o.Name == "":
		return nil
	case o.SkipHashCheck:
		return []string{"--from-file", o.Name, "--skip-hash-check"}
	}
	return []string{"--from-file", o.Name}
}

// Open returns the sealed file, for a command that restores or stores it. The caller must close it.
func (o *File) Open(ctx context.Context, s *session.Session) (*foreign.File, error) {
	return o.open(ctx, s, foreign.AcceptHashed, survivor.Options{SkipHashCheck: o.SkipHashCheck})
}

// Inspect is Open for a command that only reads. It accepts a copied database, with a warning.
func (o *File) Inspect(ctx context.Context, s *session.Session) (*foreign.File, error) {
	return o.open(ctx, s, foreign.AcceptCopied, survivor.Options{SkipHashCheck: true, Force: "it is only read"})
}

// Examine is Inspect for a command that gives a verdict. Like a restore, it refuses a log that is of no use.
func (o *File) Examine(ctx context.Context, s *session.Session) (*foreign.File, error) {
	return o.open(ctx, s, foreign.AcceptCopied, survivor.Options{SkipHashCheck: o.SkipHashCheck})
}

func (o *File) open(ctx context.Context, s *session.Session, accept foreign.Accept,
	log survivor.Options,
) (*foreign.File, error) {
	if err := survivor.RefuseV2Snapshot(o.Name); err != nil {
		return nil, err
	}
	f, err := Unpack(ctx, s, o.Name, s.Flags.SpoolDir)
	if several, ok := errors.AsType[*foreign.BesideError](err); ok {
		if f, err = Unpack(ctx, s, several.Directory, s.Flags.SpoolDir); err == nil {
			f.Beside = several.Beside
		}
	}
	if err != nil {
		return nil, err
	}
	if o.SkipHashCheck {
		accept = foreign.AcceptReopened
	}
	if f.WAL != "" {
		f.Warnings = append(f.Warnings, "a data directory has no SHA-256: a changed value would not be noticed")
		err = applyLog(ctx, s, f, log)
		accept = max(accept, foreign.AcceptCopied)
	}
	if err == nil {
		err = f.Seal(ctx, accept)
	}
	if len(f.Beside) > 0 {
		f, err = chooseBeside(ctx, s, f, err)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	WarnOfFile(s, f)
	return f, nil
}

// WarnOfFile prints the warnings about a file.
func WarnOfFile(c *session.Session, f *foreign.File) {
	for _, w := range f.Warnings {
		c.Warn("%s: %s", f.Name, w)
	}
}

// applyLog adds the writes that only the log of a data directory has. With SkipHashCheck, a failure is a
// warning.
func applyLog(ctx context.Context, s *session.Session, f *foreign.File, o survivor.Options) error {
	machine := s.Machine()
	own, _ := machine.Etcd(s.EtcdName())
	o.Programs = control.Binaries(machine, own)
	if program, err := exec.LookPath("etcd"); err == nil {
		o.Programs = append(o.Programs, program)
	}
	o.Own, o.Checker = Children()
	err := survivor.ApplyLog(ctx, o, f)
	switch {
	case !errors.Is(err, survivor.ErrLogUnused) || ctx.Err() != nil:
		return err
	case o.SkipHashCheck:
		f.Warnings = append(f.Warnings, fmt.Sprintf("the last writes may be missing: %v", err))
		return nil
	}
	return fail.Refused(fmt.Errorf("%s: %w", f.Name, err),
		"to do without the last writes, add --skip-hash-check; a missing etcd program can be put into $PATH")
}

// These hidden commands run etcd and bbolt, which can end their process.
const (
	ServeName   = "survivor-etcd"
	CheckerName = "survivor-check"
)

// OwnProgram returns a path that runs this program, also if its file was removed since it started.
func OwnProgram() string {
	if path, err := os.Executable(); err == nil && disk.Exists(path) {
		return path
	}
	return "/proc/self/exe"
}

// Children returns the commands that replay a log and check a database.
func Children() (serve []string, check survivor.Checker) {
	return []string{OwnProgram(), ServeName}, survivor.Checker{OwnProgram(), CheckerName, "--"}
}

// OpenRepo returns the restore points of the file, or else those of the store that is chosen for q.
func (o *File) OpenRepo(ctx context.Context, s *session.Session, standby *session.StandbyOptions,
	q *Request,
) (*keys.Repo, error) {
	if err := o.Check(s, "standby"); err != nil {
		return nil, err
	}
	if o.Name == "" {
		dir, err := standby.Dir(s)
		if err != nil {
			return nil, err
		}
		view, err := View(ctx, s, q)
		view.Standby, view.StandbyCache = dir, standby.Cache(s)
		return &keys.Repo{View: view}, err
	}
	f, err := o.Inspect(ctx, s)
	if err != nil {
		return nil, err
	}
	defer f.Close() // at once, so that no decrypted file survives `| head`
	return keys.OpenFile(f, cmp.Or(s.Flags.SpoolDir, foreign.TempDir()))
}

// OpenSides is OpenRepo for the sides of a comparison. a and b are files, or "" for the store.
func (o *File) OpenSides(ctx context.Context, s *session.Session, standby *session.StandbyOptions,
	q *Request, a, b string,
) (first, second *keys.Repo, err error) {
	if a == b {
		first, err = (&File{a, o.SkipHashCheck}).OpenRepo(ctx, s, standby, q)
		return first, first, err
	}
	if first, err = (&File{a, o.SkipHashCheck && a != ""}).OpenRepo(ctx, s, standby, q); err == nil {
		second, err = (&File{b, o.SkipHashCheck && b != ""}).OpenRepo(ctx, s, standby, q)
	}
	return first, second, err
}

// sameJobWithin is how much older than a data directory a snapshot of the same job, or the same copy, looks.
const sameJobWithin = time.Minute

// chooseBeside returns a data directory, or the only snapshot beside it. unusable is why the directory cannot
// be used. A snapshot has a SHA-256, but one that was left in a data directory long ago lacks all later
// writes, and may be of another history. So a snapshot replaces only a directory that is damaged or no newer.
func chooseBeside(ctx context.Context, s *session.Session, dir *foreign.File, unusable error,
) (*foreign.File, error) {
	isDamaged := fail.ExitCode(unusable) == fail.Wanting
	if len(dir.Beside) == 1 {
		f, err := Unpack(ctx, s, dir.Beside[0], s.Flags.SpoolDir)
		if err == nil && (isDamaged || dir.Time.Sub(f.Time) < sameJobWithin) &&
			f.Seal(ctx, foreign.AcceptHashed) == nil && (unusable != nil || f.Revision >= dir.Revision) {
			dir.Close()
			why := "has no later revision"
			if unusable != nil {
				why = "cannot be used: " + unusable.Error()
			}
			s.Note("using the snapshot %s of %s; the data directory beside it %s", f.Name, term.Time(f.Time), why)
			return f, nil
		}
		f.Close()
	}
	names := term.Clean(strings.Join(dir.Beside, ", "))
	if unusable != nil {
		return dir, fail.Hint(fmt.Errorf("%w; beside the data directory: %s", unusable, names), hint.Join("; ",
			fail.AdviceOf(unusable), hint.Plain("or pass a snapshot beside it to --from-file")))
	}
	s.Note("using the data directory %s, and not %s beside it, which --from-file takes too", dir.Name, names)
	return dir, nil
}

// Check rejects options that have no effect. others are the flags that a file excludes.
func (o *File) Check(s *session.Session, others ...string) error {
	if o.Name == "" && o.SkipHashCheck {
		return s.Usage("--skip-hash-check requires --from-file")
	}
	if i := slices.IndexFunc(others, s.Line.Has); o.Name != "" && i >= 0 {
		return s.Usage("--%s cannot be combined with --from-file", others[i])
	}
	return nil
}

// NamesFile reports whether an argument that is no other restore point is meant as a file.
func NamesFile(arg string) bool {
	input, _ := foreign.SplitEntry(arg)
	_, err := os.Lstat(input)
	return err == nil || input == "-" || strings.Contains(input, "/") && strings.Trim(input, "0123456789/: ") != ""
}

// Unpack finds the database in an input, and neither checks it nor applies its log. scratch may be empty.
func Unpack(ctx context.Context, s *session.Session, name, scratch string) (*foreign.File, error) {
	o := foreign.Options{Scratch: scratch, Progress: s.Bars.Update}
	o.Identities = func() (_ []age.Identity, err error) {
		s.TypedIdentities, err = s.IdentitiesOrAsk(ctx)
		return s.TypedIdentities, err
	}
	name = strings.TrimPrefix(name, "file://")
	input, _ := foreign.SplitEntry(name)
	if stored, ok := foreign.ParseObject(input); ok {
		if f, err := fetchBackup(ctx, s, input, stored, o); !errors.Is(err, errNoRepository) {
			return f, err
		}
	}
	switch {
	case input == "-" || input == "/dev/stdin":
		if f, ok := s.Stdin.(*os.File); s.Stdin == nil || ok && term.IsTerminal(f) {
			return nil, s.Usage("standard input is a terminal: pipe the file into the command")
		}
		stdin := func() (io.ReadCloser, error) { return io.NopCloser(s.Stdin), nil }
		return foreign.Read(ctx, name, foreign.Stream{Open: stdin}, o)
	case isURL(input):
		in, err := findObject(ctx, s, input)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", input, err)
		}
		return foreign.Read(ctx, name, in, o)
	case strings.Contains(input, "://"):
		return nil, fail.New(fail.Usage, errors.New("only s3:// and az:// URLs can be read"),
			"download the file first, or pipe it into --from-file -")
	}
	return foreign.Open(ctx, name, o)
}

// isURL reports whether an input is an object of a store on a server.
func isURL(input string) bool {
	return strings.Contains(input, "://") && store.AbilitiesOfURL(input).Shared
}

// openStore opens another store with the S3 settings of this run.
func openStore(ctx context.Context, s *session.Session, url string) (store.Store, error) {
	cfg := *s.Config
	cfg.Store = url
	return s.With(&cfg).OpenStore(ctx)
}

func findObject(ctx context.Context, s *session.Session, url string) (in foreign.Stream, err error) {
	const advice = "name one object, as in s3://bucket/etcd/snapshot.db.gz; for a repository of steward, use --store"
	scheme, path, _ := strings.Cut(url, "://")
	bucket, key, _ := strings.Cut(path, "/")
	if key == "" || strings.HasSuffix(key, "/") {
		return in, fail.New(fail.Usage, errors.New("the URL names no object"), advice)
	}
	st, err := openStore(ctx, s, scheme+"://"+bucket)
	if err != nil {
		return in, err
	}
	info, err := st.Head(ctx, key)
	switch store.KindOf(err) {
	case store.NotFound:
		err = fail.Hint(err, advice)
	case store.Invalid:
		if e, ok := errors.AsType[*store.Error](err); ok && e.Hint.IsZero() { // else it may name the region
			err = fail.Hint(err, "check --s3-region; or download the object first, or pipe it into --from-file -")
		}
	}
	get := func() (io.ReadCloser, error) { return st.Get(ctx, key, 0, -1) }
	return foreign.Stream{Open: get, Size: info.Size, Time: info.Modified}, err
}

// errNoRepository is returned for an object that was downloaded with its directories, and nothing else.
var errNoRepository = errors.New("no repository")

// fetchBackup reads an object of a repository as --id would: its path must be no way around its signature.
func fetchBackup(ctx context.Context, s *session.Session, name string, at foreign.Object, o foreign.Options,
) (*foreign.File, error) {
	st, err := openStore(ctx, s, at.Store)
	if err != nil {
		return nil, err
	}
	// The session's own repositories would get the audit log.
	r, err := s.With(s.Config).OpenRepository(ctx, st, at.Cluster)
	if r == nil {
		return nil, err
	}
	if _, known := r.Identity(); !known && err == nil && !isURL(name) {
		_, err := r.Store().Head(ctx, object.ManifestKey(at.Timeline, at.Revision, at.ID))
		if errors.Is(err, store.NotFound) {
			return nil, errNoRepository
		}
	}
	l, err := point.Locate(ctx, r, point.Point{ID: at.ID}, point.Options{})
	if err != nil {
		return nil, fail.Hint(err, hint.Join("; ", session.AdviceFor(err),
			hint.Plain("a copy of the object outside the repository is read unauthenticated")))
	}
	return foreign.Fetch(ctx, name, r, l.Snapshot, o)
}
