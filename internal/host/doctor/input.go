package doctor

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// sizeMax bounds the unpacked text of one log.
const sizeMax = 4 << 30

// examine reads the log that write writes. If that fails or ctx ends, it returns the findings so far with the
// error. A log without findings that was not understood is an error too.
func examine(ctx context.Context, name string, write func(io.Writer) error) (Log, error) {
	in, out := io.Pipe()
	defer func() { _ = in.Close() }()
	// Opening or reading a silent pipe cannot be interrupted: this goroutine then ends with the process.
	go func() { _ = out.CloseWithError(write(out)) }()
	defer context.AfterFunc(ctx, func() { _ = out.CloseWithError(ctx.Err()) })()
	text := &untilError{in: in}
	r, err := Read(context.WithoutCancel(ctx), text, time.Now())
	log := Log{Name: name, Report: r}
	if err = cmp.Or(err, text.err); err != nil {
		return log, err
	}
	if err := r.Inconclusive(); err != nil {
		return log, fail.Hint(fmt.Errorf("%s %w", spoken(name), err), nameLog)
	}
	return log, nil
}

func spoken(name string) string {
	if name == "-" {
		return "standard input"
	}
	return name
}

// untilError ends at the first error as at the end of a file, and keeps the error.
type untilError struct {
	in  io.Reader
	err error
}

func (u *untilError) Read(p []byte) (int, error) {
	n, err := u.in.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		u.err, err = err, io.EOF
	}
	return n, err
}

// notText are files that people take for logs, and the programs that turn them into text.
var notText = []struct {
	offset               int
	magic, what, program string
}{
	{0, "PK\x03\x04", "a zip archive", "unzip -p"},
	{0, "\xfd7zXZ\x00", "compressed with xz", "xz -dc"},
	{0, "\x28\xb5\x2f\xfd", "compressed with zstd", "zstd -dc"},
	{4, "1AY&SY", "compressed with bzip2", "bzip2 -dc"},
	{0, "LPKSHHRH", "a journal file", "journalctl --file"},
	{16, "\xed\xda\x0c\xed", "a database, not a log", ""},
}

// copyText copies the text of a log, which log rotation may have compressed with gzip.
func copyText(to io.Writer, name string, from io.Reader, limit int64) error {
	in := bufio.NewReader(from)
	head, err := in.Peek(20)
	if bytes.HasPrefix(head, []byte("\x1f\x8b")) {
		var unpacked *gzip.Reader
		if unpacked, err = gzip.NewReader(in); err == nil {
			in = bufio.NewReader(unpacked)
			head, err = in.Peek(20)
		}
	}
	for _, f := range notText {
		if bytes.HasPrefix(head[min(f.offset, len(head)):], []byte(f.magic)) {
			next := nameLog
			if f.program != "" && name != "-" {
				next = hint.F("{%s %s} | {steward doctor -}", strings.Fields(f.program), name)
			}
			return fail.Hint(fmt.Errorf("%s is %s", spoken(name), f.what), next)
		}
	}
	if err == nil || errors.Is(err, io.EOF) {
		_, err = io.CopyN(to, in, limit+1)
	}
	switch {
	case err == nil:
		return fail.Hint(fmt.Errorf("%s has more than %s of text", spoken(name), term.Bytes(limit)),
			"pass the end of the log, as tail prints it")
	case !errors.Is(err, io.EOF):
		return fmt.Errorf("read %s: %w", spoken(name), err)
	}
	return nil
}

// examineStream is examine for a log that is open.
func examineStream(ctx context.Context, name string, in io.Reader) (Log, error) {
	return examine(ctx, name, func(to io.Writer) error { return copyText(to, name, in, sizeMax) })
}
