package kit

import (
	"io/fs"
	"os"
	"strconv"
	"strings"
	"syscall"

	"etcd-steward/internal/host/conf"
)

// ownerNames are the users and groups of a machine, by number.
type ownerNames struct{ users, groups map[string]string }

func readOwnerNames(t conf.Tree) ownerNames {
	read := func(file string) map[string]string {
		all := map[string]string{"0": "root"}
		text, _ := t.Read(file)
		for line := range strings.Lines(string(text)) {
			if f := strings.Split(line, ":"); len(f) > 3 && all[f[2]] == "" {
				all[f[2]] = f[0]
			}
		}
		return all
	}
	return ownerNames{users: read("/etc/passwd"), groups: read("/etc/group")}
}

// of returns the owner and the group of a file: numbers if they have no name.
func (n ownerNames) of(st fs.FileInfo) (owner, group string) {
	sys, ok := st.Sys().(*syscall.Stat_t)
	if !ok {
		return "root", "root"
	}
	name := func(all map[string]string, id uint32) string {
		number := strconv.FormatUint(uint64(id), 10)
		if name := all[number]; ownerForm.MatchString(name) {
			return name
		}
		return number
	}
	return name(n.users, sys.Uid), name(n.groups, sys.Gid)
}

// isTrusted reports whether a file belongs to root, or to the user of this process.
func isTrusted(st fs.FileInfo) bool {
	sys, ok := st.Sys().(*syscall.Stat_t)
	return ok && (sys.Uid == 0 || int(sys.Uid) == os.Geteuid())
}
