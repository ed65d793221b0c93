// Package source is the one place where a command learns which backup it means: in the first store or in a
// copy, in which history, and what speaks against it. It lists each store once. A [File]
// can stand in for the store.
package source

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"etcd-steward/backup"
	"etcd-steward/backup/copies"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
)

// Use is what a command does with its backup.
type Use int

const (
	// Restoring lets a person choose at a break, and warns if the point lacks data. A dry run takes the
	// default.
	Restoring Use = iota
	// Applying is Restoring for single objects, to which those warnings do not apply.
	Applying
	// Reading takes the history before a break, and says so.
	Reading
	// Examining is Reading where the store itself is the subject, so no copy stands in unasked.
	Examining
	// Extending is Applying for a command that adds to the store, so no copy stands in unasked.
	Extending
)

// Request says what a command wants.
type Request struct {
	Use   Use
	Point point.Point
	// IsNamed is set if a person has named a backup or a revision, even the newest.
	IsNamed bool
	// PutsBack marks a command that writes the point into a running cluster. It passes over safety backups.
	PutsBack bool
}

// Source is a restore point in a repository.
type Source struct {
	// Repo carries the listing from which Point was chosen. It does not show later backups.
	Repo  *repo.Repo
	Point point.Point
	// CopyWarning says that a copy stands in for the first store, and FirstDown that this is unreachable.
	CopyWarning string
	FirstDown   bool

	session   *session.Session
	use       Use
	putsBack  bool
	isNamed   bool
	searched  dropSearch
	inventory *timeline.Inventory // nil until the chosen store is listed
}

// Choose chooses store, history and point, and prints the warnings. If it chooses a copy, the session
// continues as if --store had named it. A point that does not exist is reported when it is used.
func Choose(ctx context.Context, s *session.Session, q Request) (*Source, error) {
	src, err := ChooseStore(ctx, s, q)
	if err != nil {
		return nil, err
	}
	open := s.Repository
	if q.Use == Extending {
		open = s.IntactRepository
	}
	r, err := open(ctx)
	if err == nil {
		err = src.ChooseHistory(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	if q.Use == Restoring {
		if l, _ := src.locate(ctx, src.Repo); l != nil {
			src.Warn(ctx, l)
		}
	}
	return src, ctx.Err()
}

// ChooseStore is the first step of Choose, for a command that must check its machine before the next ones.
func ChooseStore(ctx context.Context, s *session.Session, q Request) (_ *Source, err error) {
	src := &Source{Point: q.Point, session: s, use: q.Use, isNamed: q.IsNamed, putsBack: q.PutsBack}
	if len(s.Config.Stores().Spares()) == 0 {
		return src, nil
	}
	if !q.Point.Time.IsZero() {
		if s.TypedIdentities, err = s.IdentitiesOrAsk(ctx); err != nil { // a pipe cannot be read again
			return nil, err
		}
	}
	all := storesOf(s)
	all.point, all.locate, all.firstOnly = q.Point, src.locate, src.needsFirst()
	found, err := all.survey(ctx)
	src.inventory = found.first
	switch {
	case err != nil:
		return nil, err
	case found.copy == nil:
		return src, nil
	case found.why == nil:
		return src, src.chooseSide(ctx, found.copy)
	}
	problem := "lacks this restore point"
	if src.FirstDown = copies.Down(found.why); src.FirstDown {
		problem = "is unreachable"
	}
	s.Alert("the first store %s: %v", problem, found.why)
	return src, src.useCopy(found.copy)
}

func (src *Source) needsFirst() bool { return src.use == Examining || src.use == Extending }

func (src *Source) takesDefault() bool {
	return src.use == Reading || src.use == Examining || src.session.Flags.DryRun
}

func (src *Source) useCopy(c *listedCopy) error {
	s := src.session
	if err := session.SwitchStore(s, c.name); err != nil {
		return err
	}
	src.inventory = c.inventory
	src.CopyWarning = fmt.Sprintf("USING COPY %s (%s), WHICH MAY BE OLDER: its newest data are of %s, %s ago",
		c.name, s.Config.Store, term.Time(c.end.Time), term.Age(time.Since(c.end.Time)))
	s.Alert("%s", src.CopyWarning)
	s.Note("to use only the first store, add --store %s", copies.First)
	return nil
}

// ChooseHistory is the second step of Choose, in the repository that the session has opened since the first.
// It must be repeated if a further key becomes trusted, which may reveal a break.
func (src *Source) ChooseHistory(ctx context.Context, r *repo.Repo) (err error) {
	waiting := src.spooledFor(r)
	switch s := src.session; {
	case src.inventory != nil && src.inventory.Describes(r, time.Now()):
		s.Repos = append(s.Repos, src.inventory.Repo) // it knows what was ignored
	case src.use == Examining && src.Point.Time.IsZero(): // the listing is part of what it examines
		src.Repo = r
		return nil
	default:
		src.inventory, err = timeline.TakeInventory(ctx, r)
	}
	if err == nil {
		err = src.awaitRecorder(ctx, r)
	}
	if err != nil {
		return err
	}
	src.Repo, src.inventory.Unattended = src.inventory.Repo, src.takesDefault()
	if err := src.chooseTimeline(ctx, point.CheckDecided(ctx, src.Repo, src.Point)); err != nil {
		return err
	}
	if err = src.chooseRevision(ctx); err == nil && src.putsBack {
		err = src.passOverSafetyBackups(ctx)
	}
	if err != nil {
		return err
	}
	if err := src.chooseDespiteRevocation(ctx, r); err != nil {
		return err
	}
	if err := src.awaitSpool(ctx, r, waiting); err != nil {
		return err
	}
	return src.chooseDespiteDrop(ctx)
}

// locate uses the identities that the command has read into its session.
func (src *Source) locate(ctx context.Context, r *repo.Repo) (*point.Located, error) {
	return point.Locate(ctx, r, src.Point, point.Options{Identities: src.session.TypedIdentities})
}

const (
	// markPatience is a little more than the time between two marks of a recorder.
	markPatience = 75 * time.Second
	markPoll     = 3 * time.Second
)

// awaitRecorder lists again until the store covers a time that has just passed. It waits only while this
// machine's daemon records: after an accident, no mark will come.
func (src *Source) awaitRecorder(ctx context.Context, r *repo.Repo) (err error) {
	s := src.session
	for round := 0; err == nil && time.Since(src.Point.Time).Abs() < markPatience; round++ {
		if !isRecording(status.Ask(ctx, s.Config.Listen).Cluster(r.Cluster())) {
			break
		}
		if _, refusal := src.locate(ctx, src.inventory.Repo); !errors.Is(refusal, point.ErrNotYet) {
			break
		}
		if round == 0 {
			s.Note("waiting up to a minute for stewardd to confirm that time")
		}
		if err = wait.Sleep(ctx, markPoll); err == nil {
			src.inventory, err = timeline.TakeInventory(ctx, r)
		}
	}
	return err
}

func isRecording(c *status.Cluster) bool {
	return c != nil && c.Recorder != nil && c.Recorder.Stopped == ""
}

// View is Choose for a command that decrypts the backup into the spool directory. It sets q.Point to the
// chosen one.
func View(ctx context.Context, s *session.Session, q *Request) (o backup.ViewOptions, err error) {
	o.Note, o.Progress = func(n string) { s.Note("%s", n) }, s.Bars.Update
	if s.TypedIdentities, err = s.Identities(); err != nil { // a pipe cannot be read again
		return o, err
	}
	if o.Scratch, err = s.SpoolDir(); err != nil {
		return o, err
	}
	src, err := Choose(ctx, s, *q)
	if err == nil {
		o.Repo, o.Identities, q.Point = src.Repo, s.TypedIdentities, src.Point
	}
	return o, err
}

// Read returns the request of a command that only reads a point.
func Read(at point.Point) *Request { return &Request{Use: Reading, Point: at} }

// BackupID returns an argument as the ID of a backup.
func BackupID(arg string) object.SnapshotID {
	if strings.EqualFold(arg, string(point.Newest)) || strings.EqualFold(arg, "latest") {
		return point.Newest
	}
	if arg != "" && !unicode.IsDigit(rune(arg[0])) { // no ID: its error quotes it as it was typed
		return object.SnapshotID(arg)
	}
	return object.SnapshotID(strings.ToUpper(arg))
}

// ParseName reads a backup and a revision as people name them. Either may be empty, or "newest".
func ParseName(backup, revision string) (object.SnapshotID, object.Revision, error) {
	id, toNewest := BackupID(backup), BackupID(revision) == point.Newest
	switch {
	case toNewest && (id == "" || id == point.Newest):
		return "", 0, nil // the newest change is the default
	case toNewest:
		return id, object.RevisionMax, nil
	case revision == "":
		return id, 0, nil
	}
	n, err := strconv.ParseInt(revision, 10, 64)
	if err != nil || n < 1 {
		return id, 0, fmt.Errorf(`%q: want 1 or more, or "newest"`, revision)
	}
	return id, object.Revision(n), nil
}

// Objects say how the Kubernetes objects of a backup are read.
type Objects struct {
	File    File
	Standby session.StandbyOptions

	Prefix, EncryptionConfig string
}

// Kube returns the prefix and the keys of encryption at rest. It searches the node kits of view's repository.
func (o *Objects) Kube(ctx context.Context, c *session.Session, view backup.ViewOptions,
) (_ kube.Options, err error) {
	search := kube.KeyringOptions{Root: "/", Repo: view.Repo, Identities: view.Identities, Note: c.Note}
	if o.EncryptionConfig != "" {
		if search.Given, err = kube.ReadEncryptionConfig(o.EncryptionConfig); err != nil {
			return kube.Options{}, fail.New(fail.Usage, fmt.Errorf("--encryption-config: %w", err),
				"pass the file of kube-apiserver's --encryption-provider-config")
		}
	}
	return kube.Options{Prefix: o.Prefix, Keys: kube.NewKeyring(ctx, search)}, nil
}

// OpenRepo opens the file, or else the store.
func (o *Objects) OpenRepo(ctx context.Context, s *session.Session, q *Request,
) (*keys.Repo, error) {
	r, _, err := o.OpenRepos(ctx, s, q, o.File.Name, o.File.Name)
	return r, err
}

// OpenRepos opens two files, or the store for "". The first result has the keys for both.
func (o *Objects) OpenRepos(ctx context.Context, s *session.Session, q *Request, a, b string,
) (first, second *keys.Repo, err error) {
	if a == "" || b == "" {
		if s.TypedIdentities, err = s.IdentitiesOrAsk(ctx); err != nil {
			return nil, nil, err
		}
	}
	if first, second, err = o.File.OpenSides(ctx, s, &o.Standby, q, a, b); err != nil {
		return nil, nil, err
	}
	kits := first.View
	if kits.Repo == nil {
		kits = second.View
	}
	first.Kube, err = o.Kube(ctx, s, kits)
	return first, second, err
}

// OpenAt fetches a restore point, and reports which one it is. The caller must close the result.
func (o *Objects) OpenAt(ctx context.Context, s *session.Session, at point.Point,
) (*keys.Objects, error) {
	budget := session.BoundToOnePoint()
	r, err := o.OpenRepo(ctx, s, Read(at))
	if err != nil {
		return nil, err
	}
	l, err := r.Locate(ctx, at)
	if err != nil {
		return nil, err
	}
	s.NotePoint("", l.Resolved())
	r.View.Limits.Budget = budget
	return r.OpenObjects(ctx, l)
}
