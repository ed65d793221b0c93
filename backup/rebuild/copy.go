package rebuild

import (
	"context"
	"io"
	"os"

	"etcd-steward/internal/platform"
)

// CopyFile copies size bytes within the kernel, and starts to flush them.
func CopyFile(ctx context.Context, dst, src *os.File, size int64, progress func(int64)) error {
	const step = 32 << 20
	for done := int64(0); done < size; done += step {
		if err := ctx.Err(); err != nil {
			return err
		}
		progress(done)
		if _, err := io.CopyN(dst, src, min(step, size-done)); err != nil {
			return err
		}
		platform.WriteBack(dst, done, step)
	}
	return nil
}
