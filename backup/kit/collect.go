package kit

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/rootdir"
)

// Options choose what a kit contains beside what the machine's programs use.
type Options struct {
	// Paths are further files and directories.
	Paths []string
	// CAKeys includes the private keys of certificate authorities.
	CAKeys bool
	// URLs has the file of each credential with notification or ping URLs; "" if systemd keeps it encrypted.
	URLs map[string]string
}

// ErrNothing is returned for a machine that is no master.
var ErrNothing = errors.New("no configured etcd and no API server found on this machine")

// ErrHeld is returned while a machine is being changed or restored.
var ErrHeld = errors.New("is held: this machine is being changed or restored")

// passes bounds how often the files are read until they have not changed meanwhile.
const passes = 5

// Collect reads the kit of a machine. A certificate and its key are two files that are replaced one after the
// other, so it reads everything until nothing has changed in between.
func Collect(m *host.Machine, o Options) (*Kit, error) {
	if err := CheckMaster(m); err != nil {
		return nil, err
	}
	var last *Kit
	for range passes {
		c := &collector{
			Tree: m.Tree(), options: o, entries: map[string]Entry{}, missing: map[string]string{},
			used: map[string]bool{}, redirected: map[string]bool{}, names: readOwnerNames(m.Tree()),
		}
		k, err := c.collect(m)
		if err != nil {
			return nil, err
		}
		if last != nil && reflect.DeepEqual(last, k) {
			return k, nil
		}
		last = k
	}
	return nil, errors.New("the machine's configuration keeps changing while it is read")
}

// CheckMaster refuses a machine whose kit would hide a better one: one that is being restored, or is empty.
func CheckMaster(m *host.Machine) error {
	switch {
	case m.Owner == nil:
	case m.Owner.Token() != "" && m.Tree().Exists(m.Owner.Token()):
		return nil
	case m.Controller() != nil && m.Tree().Exists(m.Owner.CA) && m.Tree().Exists(m.Owner.DataDir):
		return nil
	case m.Controller() != nil:
		return fail.Hint(fmt.Errorf("%w: k0s has no data or no certificates here", ErrNothing),
			hint.F("{steward recover}"))
	default:
		return fail.Hint(fmt.Errorf("%w: %s manages this machine's", ErrNothing, m.Owner.Name),
			"its own documentation says what to keep beside a snapshot")
	}
	masters := 0
	for _, w := range slices.Concat(m.Etcds, m.Parts) {
		if w.Held {
			return fail.Refused(fmt.Errorf("%s %w", w.Label(), ErrHeld),
				hint.F("run it again when that is finished: {steward plan list}"))
		}
		if w.Program == "kube-apiserver" || w.Program == "etcd" && !w.Bare() {
			masters++
		}
	}
	if masters == 0 {
		return fail.Hint(ErrNothing, "run it as root on a master")
	}
	return nil
}

// collector follows the files that a machine's programs use.
type collector struct {
	conf.Tree
	options Options
	names   ownerNames
	entries map[string]Entry
	missing map[string]string
	uses    []Use
	// used are the files that a setting of root names as a private key, other than to sign certificates.
	used map[string]bool
	// redirected are the files to which a link of another user than root leads.
	redirected map[string]bool
	queue      []document // to follow
	size       int
	err        error // of a file that exists and cannot be read
}

// Limits of a kit, which is kept in memory.
const (
	MaxEntries = 10000
	MaxSize    = 32 << 20
)

func (c *collector) collect(m *host.Machine) (*Kit, error) {
	if k0s := m.Controller(); k0s != nil {
		c.addController(k0s)
	}
	if m.Owner != nil {
		c.addDistribution(m.Owner)
	} else {
		c.addMaster(m)
	}
	c.addServer(m)
	c.addURLs()
	c.sortOutCAKeys()
	if c.err != nil {
		return nil, fail.Hint(c.err, "run it as root, or wait for steward-kit.timer")
	}
	if len(c.entries)+len(c.missing) > MaxEntries {
		return nil, fail.Hint(
			fmt.Errorf("the node kit could not be restored: more than %d files", MaxEntries),
			"check the directories in kit.paths, and those with etcd's certificates")
	}
	slices.SortFunc(c.uses, func(a, b Use) int {
		return cmp.Or(cmp.Compare(a.Workload, b.Workload), cmp.Compare(a.Program, b.Program),
			cmp.Compare(a.Flag, b.Flag), cmp.Compare(a.Path, b.Path))
	})
	k := &Kit{Host: m.Hostname, Manifests: m.Manifests, Uses: c.uses}
	if m.Owner == nil { // a distribution must not start before its own restore, and takes any address
		k.Enabled = enabledUnits(c.Tree)
		for i := range m.Etcds {
			k.Peers = append(k.Peers, m.Etcds[i].URLs("initial-advertise-peer-urls")...)
		}
	}
	for _, e := range c.entries {
		k.Entries = append(k.Entries, e)
	}
	slices.SortFunc(k.Entries, func(a, b Entry) int { return strings.Compare(a.Path, b.Path) })
	for name, why := range c.missing {
		if !isPrintable(name) {
			name = strconv.Quote(name)
		}
		needsConsent := why == whyNoCAKey || why == whyNoToken
		k.Missing = append(k.Missing, Missing{Path: name, Why: why, CAKey: needsConsent})
	}
	slices.SortFunc(k.Missing, func(a, b Missing) int { return strings.Compare(a.Path, b.Path) })
	return k, nil
}

// addMaster adds what the programs of a master use.
func (c *collector) addMaster(m *host.Machine) {
	c.addWorkloads(m)
	for _, name := range always {
		c.addAll(name)
	}
	for _, name := range c.options.Paths {
		c.addNamed(name)
	}
	for _, name := range Bundles {
		if c.Exists(name) {
			c.addFile(c.resolveLinks(name), nil)
			break
		}
	}
	c.followDocuments()
}

// viewer translates a path that a program sees to the machine.
type viewer interface {
	HostPath(name string) (string, error)
}

// add adds a file of the machine: itself, the links on the way to it, and what it refers to.
// Below /etc it can be a directory, which is added whole.
func (c *collector) add(name string) {
	if real, ok := c.locate(name, nil); ok {
		c.addFile(real, nil)
	}
}

// addSetting is addFile for a file that a setting in another one names.
func (c *collector) addSetting(setting, in, real string, by viewer) {
	if isKeySetting(setting) {
		st, err := c.Stat(in)
		c.used[real] = c.used[real] || err == nil && isTrusted(st)
	}
	c.addFile(real, by)
}

// locate returns the path of a program's file on the machine, without links. It adds a directory itself, and
// then returns false, as for what belongs to no kit.
func (c *collector) locate(name string, by viewer) (real string, ok bool) {
	if by != nil {
		outside, err := by.HostPath(name)
		if err != nil {
			return "", false // part of the image
		}
		name = outside
	}
	if name = path.Clean(name); isForeign(name) {
		return "", false
	}
	real = c.resolveLinks(name)
	if st, _, err := c.Entry(real); err == nil && st.IsDir() {
		if strings.HasPrefix(real, "/etc/") {
			c.addAll(real)
		}
		return "", false
	}
	return real, !isForeign(real)
}

// addAll adds a file, or a directory with its content.
func (c *collector) addAll(name string) {
	if !isForeign(name) && !isLeftover(name) && !isForeign(c.resolveLinks(name)) {
		c.addNamed(name)
	}
}

// addNamed is addAll for a path that a person has chosen.
func (c *collector) addNamed(name string) {
	real := c.resolveLinks(name)
	st, _, err := c.Entry(real)
	if err != nil || !st.IsDir() {
		c.addFile(real, nil)
		return
	}
	if !c.addEntry(real, st, Entry{}) {
		return
	}
	for _, child := range c.List(real) {
		if len(c.entries)+len(c.missing) > MaxEntries || c.err != nil {
			return
		}
		c.addAll(path.Join(real, child))
	}
}

// maxLinks bounds how many links a path may lead through.
const maxLinks = 40

// resolveLinks returns the path without links. It adds the links that belong to the kit.
func (c *collector) resolveLinks(name string) string {
	at, rest := "/", strings.Split(strings.Trim(path.Clean("/"+name), "/"), "/")
	redirected := false
	for links := 0; len(rest) > 0; {
		at, rest = path.Join(at, rest[0]), rest[1:]
		st, target, err := c.Entry(at)
		if err != nil || target == "" || links == maxLinks {
			continue
		}
		links++
		redirected = redirected || !isTrusted(st)
		if Allowed(at) && !isLeftover(at) {
			c.addEntry(at, st, Entry{Target: target})
		}
		if !path.IsAbs(target) {
			target = path.Join(path.Dir(at), target)
		}
		rest = append(strings.Split(strings.Trim(path.Clean(target), "/"), "/"), rest...)
		at = "/"
	}
	if redirected {
		c.redirected[at] = true
	}
	return at
}

// addFile adds a regular file and what it refers to, as a program sees it.
func (c *collector) addFile(real string, by viewer) {
	if _, done := c.entries[real]; done || c.missing[real] != "" {
		return
	}
	st, data, err := c.ReadEntry(real)
	switch {
	case conf.IsMissing(err): // the programs run without it
	case errors.Is(err, rootdir.ErrNotRegular):
		c.missing[real] = "not a regular file"
	case errors.Is(err, rootdir.ErrTooLong) || c.size+len(data) > MaxSize:
		c.missing[real] = "too large"
	case err != nil:
		c.err = errors.Join(c.err, fmt.Errorf("read %s: %w", real, err))
	case st.Mode()&(fs.ModeSetuid|fs.ModeSetgid) != 0:
		c.missing[real] = "runs with the rights of another user"
	case c.addEntry(real, st, Entry{Data: data}):
		c.size += len(data)
		c.queue = append(c.queue, document{real, by})
	}
}

// addEntry adds an entry, and the directories above it that a restore may have to create. It reports whether
// a kit can have the entry: any user can give a file a name that Read refuses.
func (c *collector) addEntry(name string, st fs.FileInfo, e Entry) bool {
	if !isPlain(name) || !isPrintable(e.Target) {
		c.missing[name] = "its name, or the target of the link, is too long or has unprintable characters"
		return false
	}
	e.Path, e.Mode = name, st.Mode()&(fs.ModeType|fs.ModePerm)
	e.Owner, e.Group = c.names.of(st)
	c.entries[name] = e
	above := path.Dir(name)
	if _, done := c.entries[above]; done || !AllowedDir(above) {
		return true
	}
	if st, _, err := c.Entry(above); err == nil && st.IsDir() {
		c.addEntry(above, st, Entry{})
	}
	return true
}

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

// urlsDir has the daemon's URLs in a kit, wherever the machine has them. It is no place that a kit can
// change, so no release writes them with the other files.
const urlsDir = "/etc/steward/credentials/"

// Limits of the credentials with URLs.
const (
	maxURLFiles = 32
	maxURLFile  = 16 << 10
)

var urlsName = regexp.MustCompile(`^(notify-urls|ping-url(\.[a-zA-Z0-9][a-zA-Z0-9._-]{0,62})?)$`)

// addURLs adds the files of Options.URLs under the names of their credentials.
func (c *collector) addURLs() {
	for i, name := range slices.Sorted(maps.Keys(c.options.URLs)) {
		file, as := c.options.URLs[name], urlsDir+name
		if file == "" {
			c.missing[as] = "systemd keeps it encrypted"
			continue
		}
		switch text, err := c.Read(file); {
		case conf.IsMissing(err), err == nil && len(bytes.TrimSpace(text)) == 0:
		case err != nil: // the rest of the kit matters more
			c.missing[file] = "cannot be read"
		case len(text) > maxURLFile || i >= maxURLFiles || !urlsName.MatchString(name):
			c.missing[file] = "too large, or too many files with URLs"
		default:
			c.entries[as] = Entry{Path: as, Mode: 0o600, Owner: "root", Group: "root", Data: text}
		}
	}
}

// TakeURLs removes the notification and ping URLs from a kit, and returns them by the name of their
// credential. A kit thus chooses among a few names, and never a path, an owner or a mode.
func (k *Kit) TakeURLs() map[string][]byte {
	urls := map[string][]byte{}
	k.Entries = slices.DeleteFunc(k.Entries, func(e Entry) bool {
		dir, name := path.Split(e.Path)
		isTaken := dir == urlsDir && urlsName.MatchString(name) && e.Mode.IsRegular() &&
			len(bytes.TrimSpace(e.Data)) > 0 && len(e.Data) <= maxURLFile && len(urls) < maxURLFiles
		if isTaken {
			urls[name] = e.Data
		}
		return isTaken
	})
	return urls
}
