package restore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"

	"filippo.io/age"

	"etcd-steward/backup/foreign"
	"etcd-steward/internal/fail"
)

// trailerSize is the length of the SHA-256 that etcd appends to the database in a snapshot.
const trailerSize = sha256.Size

// useFile calls use with the sealed file. A plan has no Close, so without Options.OpenFile each use
// unpacks it again.
func (p *Plan) useFile(ctx context.Context, use func(*foreign.File) error) (err error) {
	o := p.options
	if o.OpenFile != nil {
		if p.file == nil {
			if p.file, err = o.OpenFile(ctx); err != nil {
				return err
			}
		}
		return use(p.file)
	}
	f, err := foreign.Open(ctx, o.File, foreign.Options{
		Identities: func() ([]age.Identity, error) { return o.Identities, nil }, Progress: o.Progress,
	})
	if err != nil {
		return err
	}
	defer f.Close()
	accept := foreign.AcceptHashed
	if o.SkipHashCheck {
		accept = foreign.AcceptReopened
	}
	if err := f.Seal(ctx, accept); err != nil {
		return err
	}
	return use(f)
}

func (p *Plan) inspectFile(ctx context.Context) (s subject, err error) {
	err = p.useFile(ctx, func(f *foreign.File) error {
		p.Source = Source{
			Where: p.options.File, Taken: f.Time, Size: f.Size, Stored: cmp.Or(f.Stored, f.Size),
			Encrypted: f.Encrypted(), Format: f.Format(), Origin: f.Origin(),
		}
		p.fileSum = f.SHA256
		s = subject{sum: &p.fileSum, revision: f.Revision}
		return nil
	})
	p.addNote("the file does not tell its cluster's ID and later revisions: make sure that no old member can start, and set a larger --bump-revision if its cluster ran for long afterwards")
	return s, err
}

// fetchFile puts the file's database at path.
func (p *Plan) fetchFile(ctx context.Context, path string) error {
	return p.useFile(ctx, func(f *foreign.File) error {
		if f.SHA256 != p.fileSum {
			return fail.Hint(fmt.Errorf("%s has changed since the restore was planned", f.Name), "plan it again")
		}
		if err := f.MoveTo(ctx, path, p.options.Progress.Stage("fetch", f.Size)); err != nil {
			return fmt.Errorf("restore %s: %w", f.Name, err)
		}
		return nil
	})
}
