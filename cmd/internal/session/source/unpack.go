package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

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
