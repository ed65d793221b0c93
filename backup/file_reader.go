package backup

import (
	"context"
	"io"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// fileReader reads a file until its context ends, and reports its progress. An upload that is retried can
// rewind it.
type fileReader struct {
	ctx context.Context
	*io.SectionReader
	report func(done int64)
}

func newFileReader(ctx context.Context, f io.ReaderAt, size int64, report func(int64)) *fileReader {
	return &fileReader{ctx, io.NewSectionReader(f, 0, size), report}
}

func (r *fileReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := r.SectionReader.Read(p)
	if at, _ := r.Seek(0, io.SeekCurrent); r.report != nil {
		r.report(at)
	}
	return n, err
}

// uploadFile stores a file as a backup's data.
func uploadFile(ctx context.Context, r *repo.Repo, m *object.Manifest, f io.ReaderAt,
	p point.Progress,
) error {
	size := m.Object.Size
	return r.PutData(ctx, m, store.Source{
		Reader: newFileReader(ctx, f, size, p.Stage("upload", size)), Size: size, SHA256: m.Object.SHA256,
	})
}
