package foreign

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Limits of one input. docs/restore/files.md lists them.
const (
	maxLayers  = 8
	maxEntries = 100_000
	maxBytes   = 256 << 30
	maxWindow  = 128 << 20 // as in the zstd program
	maxText    = 64 << 10  // before or after a snapshot
)

// Options say how a file is opened.
type Options struct {
	// Scratch is the directory in which a private one is created, if anything has to be unpacked. By default
	// it is TempDir.
	Scratch string
	// Identities is called for encrypted content only. It may be nil.
	Identities func() ([]age.Identity, error)
	Progress   point.Progress
}

// A File is an opened input. Its paths are valid until Close.
type File struct {
	// Name is the input as it was named.
	Name string
	// DB is the path of the database. It may be the user's own file, so it must not be written.
	DB string
	// WAL is the directory of the write-ahead log, if the input is a data directory. DB may be missing then.
	WAL string
	// Beside are the files beside a data directory that look like snapshots.
	Beside []string
	// Time is when the data claims to have been written; zero if unknown.
	Time time.Time
	// Stored is the size of the input; 0 for a directory or a pipe.
	Stored int64
	// Signed is set for a backup in a repository.
	Signed trust.Verdict
	// Warnings name what was left out, or could not be checked.
	Warnings []string

	// Seal sets these. Size is that of the database, without the SHA-256 after it.
	Size              int64
	SHA256            object.SHA256
	Revision, Compact object.Revision
	Raft              dbfile.Raft
	// Hashed means that the database came with a SHA-256, and matches it.
	Hashed bool

	options Options
	layers  []format
	hashed  *prefixHash // nil unless the database was unpacked
	own     fs.FileInfo // of DB, if that is the user's file
	scratch *rebuild.ScratchDir
	paths   int
}

// Format lists the layers around the database, the outermost first.
func (f *File) Format() string {
	var names []string
	for _, l := range f.layers {
		names = append(names, string(l))
	}
	if f.WAL != "" {
		return strings.Join(append(names, "data directory"), ", ")
	}
	return strings.Join(append(names, "database"), ", ")
}

// Encrypted reports whether one of the layers is age.
func (f *File) Encrypted() bool { return slices.Contains(f.layers, formatAge) }

// Origin says who vouches for the content.
func (f *File) Origin() string {
	if f.Signed.State == trust.Trusted {
		return "signed by " + f.Signed.Host
	}
	return "unauthenticated"
}

// String describes the input in one line.
func (f *File) String() string { return fmt.Sprintf("%s (%s; %s)", f.Name, f.Format(), f.Origin()) }

// Close removes what was unpacked. f may be nil.
func (f *File) Close() {
	if f != nil && f.scratch != nil {
		f.scratch.Remove(new(error))
		f.scratch = nil
	}
}

// SplitEntry separates an input from the entry that is chosen in it, as in "backup.tar#etcd/snapshot.db".
func SplitEntry(name string) (input, entry string) {
	for end := len(name); end > 0; end = strings.LastIndexByte(name[:end], '#') {
		if _, err := os.Lstat(name[:end]); err == nil {
			return name[:end], strings.TrimPrefix(name[end:], "#")
		}
	}
	input, entry, _ = strings.Cut(name, "#")
	return input, entry
}

// Open finds the database in a file, a directory or a pipe. [File.Seal] checks it.
func Open(ctx context.Context, name string, o Options) (*File, error) {
	input, _ := SplitEntry(name)
	st, err := os.Stat(input)
	switch {
	case err != nil:
		return nil, fail.Hint(err, "check the path, and that this user can read it")
	case st.Mode()&fs.ModeNamedPipe != 0:
		return Read(ctx, name, Stream{Open: func() (io.ReadCloser, error) { return os.Open(input) }}, o)
	}
	return find(ctx, name, o, func(s *search) error {
		if st.IsDir() {
			return s.searchDirectory(ctx, input)
		}
		s.Stored = st.Size()
		return s.searchFile(ctx, input)
	})
}

// A Stream is an input that can be read only once. Size and Time are zero if unknown.
type Stream struct {
	Open func() (io.ReadCloser, error)
	Size int64
	Time time.Time
}

// Read is Open for a stream. It returns when ctx ends, even if the stream blocks.
func Read(ctx context.Context, name string, in Stream, o Options) (*File, error) {
	r, w := io.Pipe()
	defer func() { _ = r.Close() }()
	defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })()
	go func() {
		body, err := in.Open()
		if err == nil {
			_, err = io.Copy(w, body)
			_ = body.Close()
		}
		if err != nil {
			err = abortError{err}
		}
		w.CloseWithError(err)
	}()
	input, _ := SplitEntry(name)
	return find(ctx, name, o, func(s *search) error {
		s.Stored = in.Size
		return s.searchContent(ctx, s.reporting(r, in.Size), place{input: input, time: in.Time})
	})
}

// Fetch is Open for a backup, whose bytes are compared with its manifest.
func Fetch(ctx context.Context, name string, r *repo.Repo, m *object.Manifest, o Options) (*File, error) {
	f := &File{Name: name, Time: m.ID.Time(), Signed: m.Signed, Stored: m.Object.Size, options: o}
	f.layers = []format{formatZstd}
	var ids []age.Identity
	var err error
	if m.Object.Encrypted() {
		f.layers = []format{formatAge, formatZstd}
		ids, err = o.identities()
	}
	if err == nil {
		err = f.makeScratch(m.ContentSize())
	}
	if err == nil {
		f.DB = f.scratch.File.Name()
		progress := o.Progress.Stage(stage, m.Object.Size)
		err = rebuild.FetchSnapshot(ctx, r, m, f.scratch.File, ids, progress, false)
	}
	if err != nil {
		f.Close()
		return nil, damage.Wanting(ctx, fmt.Errorf("%s: %w", name, err))
	}
	return f, nil
}

func (o Options) identities() (ids []age.Identity, err error) {
	if o.Identities != nil {
		if ids, err = o.Identities(); err != nil {
			return nil, abortError{err}
		}
	}
	if len(ids) == 0 {
		return nil, fail.Hint(errors.New("encrypted, and no identity was given"),
			hint.PassIdentity)
	}
	return ids, nil
}
