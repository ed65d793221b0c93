package local

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// formerMark has the voters that are expected back. Each etcd of the machine has its own.
func formerMark(c *command.Call) string {
	if c.Flags.Etcd == "" && c.Flags.Cluster == "" {
		return "former"
	}
	return "former-" + filepath.Base(c.Flags.Cluster+"-"+c.Flags.Etcd)
}

func noteFormer(c *command.Call, voters []recovery.Member) error {
	marks := marksOf(c)
	if len(voters) == 0 {
		err := os.Remove(filepath.Join(marks.dir, formerMark(c)))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	return atomicfile.WriteState(marks.dir, formerMark(c), voters)
}

func readFormer(c *command.Call) ([]recovery.Member, error) {
	file := filepath.Join(marksOf(c).dir, formerMark(c))
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	voters, err := atomicfile.ReadState[[]recovery.Member](filepath.Split(file))
	if err != nil {
		return nil, fail.Hint(fmt.Errorf("read which voters are expected back, from %s: %w", file, err),
			hint.F("to go on without that list: {mv %s %[1]s.damaged}", file))
	}
	return voters, nil
}
