package hint

import (
	"fmt"
	"os"
)

// PassIdentity is the advice for a command that has no identity. A person needs one for many commands in a
// row, so the advice names the variable too.
const PassIdentity = "pass the file with the secret key: --identity FILE; for all commands: export STEWARD_IDENTITY=FILE"

// MoveAside returns the command that gives a path an unused name. With a name that exists, mv would replace
// an earlier file, or move a directory into an earlier one.
func MoveAside(path string) Text {
	to := path + ".old"
	for n := 2; ; n++ {
		if _, err := os.Lstat(to); err != nil {
			return F("{mv %s %s}", path, to)
		}
		to = fmt.Sprintf("%s.old-%d", path, n)
	}
}
