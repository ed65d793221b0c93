package install

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"etcd-steward/backup/kit"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/conf"
)

// owner has the numbers of an entry's owner on this machine.
type owner struct{ uid, gid int }

func (o owner) owns(st fs.FileInfo) bool {
	sys, ok := st.Sys().(*syscall.Stat_t)
	return ok && int(sys.Uid) == o.uid && int(sys.Gid) == o.gid
}

// userTable finds the users and groups of a machine by name.
type userTable struct {
	tree conf.Tree
	// real is set for this machine, whose users may be in other databases than /etc/passwd.
	real bool
	// lines create the users and groups that do not exist, as in sysusers.d(5). A user's line also creates
	// the group of the same name.
	lines []string
}

// find returns an entry's owner; root if there is no such user. Others than root can create only files of
// their own.
func (u *userTable) find(e kit.Entry) (o owner) {
	if os.Geteuid() != 0 {
		return owner{os.Geteuid(), os.Getegid()}
	}
	var ok bool
	if o.uid, ok = u.id("/etc/passwd", e.Owner, lookupUser); !ok {
		u.miss("u " + e.Owner)
	}
	if o.gid, ok = u.id("/etc/group", e.Group, lookupGroup); !ok && !slices.Contains(u.lines, "u "+e.Group) {
		u.miss("g " + e.Group)
	}
	return o
}

func (u *userTable) miss(line string) {
	if !slices.Contains(u.lines, line) {
		u.lines = append(u.lines, line)
	}
}

func (u *userTable) id(file, name string, lookup func(string) (string, error)) (int, bool) {
	if n, err := strconv.Atoi(name); err == nil {
		return n, true // it had no name
	}
	if name == "root" {
		return 0, true
	}
	text, _ := u.tree.Read(file)
	for line := range strings.Lines(string(text)) {
		if f := strings.Split(strings.TrimSpace(line), ":"); f[0] == name && len(f) > 2 {
			n, err := strconv.Atoi(f[2])
			return n, err == nil
		}
	}
	if !u.real {
		return 0, false
	}
	number, err := lookup(name)
	if err != nil {
		return 0, false
	}
	n, err := strconv.Atoi(number)
	return n, err == nil
}

func lookupUser(name string) (string, error) {
	u, err := user.Lookup(name)
	if err != nil {
		return "", err
	}
	return u.Uid, nil
}

func lookupGroup(name string) (string, error) {
	g, err := user.LookupGroup(name)
	if err != nil {
		return "", err
	}
	return g.Gid, nil
}

// createUsers creates the system users and groups that the kit's files belong to, and looks them up again.
// They cannot log in.
func (p *Plan) createUsers(ctx context.Context) error {
	if len(p.NewUsers) == 0 {
		return nil
	}
	args := append([]string{"--root=" + p.machine.Root, "--inline"}, p.NewUsers...)
	out, err := exec.CommandContext(ctx, "systemd-sysusers", args...).CombinedOutput() //nolint:gosec // checked names
	users := &userTable{tree: p.machine.Tree(), real: p.machine.Root == "/"}
	for i := range p.Files {
		p.Files[i].owner = users.find(p.Files[i].entry)
	}
	if len(users.lines) == 0 {
		return nil
	}
	if err == nil {
		err = fmt.Errorf("they do not exist afterwards")
	}
	return fail.Hint(fmt.Errorf("create users and groups (%s): %w: %s", strings.Join(users.lines, ", "), err,
		strings.TrimSpace(string(out))), "create them, and run the same command again")
}
