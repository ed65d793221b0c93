package local

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/rootdir"
)

// formerAge is how long voters stay expected. One may come back, and be removed on purpose, without this
// machine's knowledge.
const formerAge = 7 * 24 * time.Hour

// formerMark has the voters that are expected back. Each etcd of the machine has its own.
func formerMark(c *command.Call) string {
	if c.Flags.Etcd == "" && c.Flags.Cluster == "" {
		return "former"
	}
	return "former-" + filepath.Base(c.Flags.Cluster+"-"+c.Flags.Etcd)
}

func noteFormer(c *command.Call, voters []incident.Member) error {
	marks := marksOf(c)
	if len(voters) == 0 {
		err := os.Remove(filepath.Join(marks.dir, formerMark(c)))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	text, err := json.Marshal(voters)
	if err != nil {
		return err
	}
	return marks.write(formerMark(c), string(text))
}

func readFormer(c *command.Call) (voters []incident.Member) {
	dir, err := rootdir.OpenState(marksOf(c).dir)
	if err != nil {
		return nil
	}
	file := filepath.Join(dir, formerMark(c))
	info, err := os.Lstat(file)
	if err != nil || time.Since(info.ModTime()) > formerAge {
		return nil
	}
	text, err := rootdir.ReadFile(file, maxMark)
	if err != nil || json.Unmarshal(text, &voters) != nil {
		return nil
	}
	return voters
}
