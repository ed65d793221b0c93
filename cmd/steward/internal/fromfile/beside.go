package fromfile

import (
	"context"
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup/foreign"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// sameJobWithin is how much older than a data directory a snapshot of the same job, or the same copy, looks.
const sameJobWithin = time.Minute

// chooseBeside returns a data directory, or the only snapshot beside it. unusable is why the directory cannot
// be used. A snapshot has a SHA-256, but one that was left in a data directory long ago lacks all later
// writes, and may be of another history. So a snapshot replaces only a directory that is damaged or no newer.
func chooseBeside(ctx context.Context, s *command.Session, dir *foreign.File, unusable error,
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
