package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/unit"
	"golang.org/x/sys/unix"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership/pki/check"
	"etcd-steward/restore/datadir"
)

// The rows of doctor's table that this package can also find without a start.
const (
	refusedFlags = "flags"
	takenPort    = "address-in-use"
	fullDisk     = "disk-full"
	failingDisk  = "disk-fails"
	killed       = "killed"
)

// Obstacle returns what would now keep an etcd from starting, whatever its data; nil if nothing is known to.
// ended is the result of [Start.Ended].
func (s Start) Obstacle(ctx context.Context, c *control.Control, ended *host.Cause) *host.Cause {
	if ended != nil && ended.Holds {
		return ended
	}
	return cmp.Or(s.findRefusedFlag(ctx), s.findTakenPort(ctx, c), s.findUnwritable())
}

// refusesStill reports whether etcd has refused a setting, and neither its files nor its program have changed
// since. That covers variables and pods, whose flags cannot be tried without a start.
func (s Start) refusesStill(ended *host.Cause) bool {
	if ended.ID != refusedFlags || ended.File == "" || s.unit.NeedsReload {
		return false
	}
	hasChanged := func(file string) bool {
		info, err := os.Stat(s.machine.Path(file))
		return err == nil && platform.ChangeTime(info) >= ended.Seen.UnixNano()
	}
	return !slices.ContainsFunc(slices.Concat(s.etcd.Files, []string{ended.File, s.etcd.Path}), hasChanged)
}

func (s Start) findRefusedFlag(ctx context.Context) *host.Cause {
	cause := Output{control.RefusedFlag(ctx, s.machine, s.etcd)}.End(ctx, false)
	if cause == nil || cause.ID != refusedFlags {
		return nil
	}
	cause.File, cause.Holds = sourceOf(s.etcd, cause.Output), true
	return cause
}

var settingName = regexp.MustCompile(`\bETCD_(\w+)|(?:^|\s)--?(\w[\w-]*)`)

// refusedValue matches the name in errors such as: unknown auto-compaction-mode "hourly".
var refusedValue = regexp.MustCompile(`\s(\w+(?:-\w+)+) \\?"`)

// sourceOf returns the file of a setting that a line of etcd names; "" if etcd has no such setting.
func sourceOf(e *host.Workload, line string) string {
	for _, m := range settingName.FindAllStringSubmatch(line, -1) {
		name := cmp.Or(m[2], strings.ToLower(strings.ReplaceAll(m[1], "_", "-")))
		for _, arg := range e.Launch.Args {
			flag, _, _ := strings.Cut(strings.TrimLeft(arg.Text, "-"), "=")
			if flag == name && m[2] != "" {
				return cmp.Or(e.Settings[name].Source, arg.Source, e.File())
			}
		}
		if setting, isSet := e.Settings[name]; isSet {
			return setting.Source
		}
	}
	if m := refusedValue.FindStringSubmatch(line); m != nil {
		return e.Settings[m[1]].Source
	}
	return ""
}

// findTakenPort counts an open port only if etcd was down before and after. One that crashes again and again
// has its ports for a moment.
func (s Start) findTakenPort(ctx context.Context, c *control.Control) *host.Cause {
	e := s.etcd
	hasOwnNetwork := e.Kind != host.StaticPod && e.Container && e.Network != "host"
	if !s.Down || hasOwnNetwork {
		return nil
	}
	urls := slices.Concat(e.URLs("listen-client-urls"), e.URLs("listen-peer-urls"), e.URLs("listen-metrics-urls"))
	urls = slices.DeleteFunc(urls, func(u string) bool { return !isOwnAddress(u) })
	var open []string
	isCertain, _ := wait.Until(ctx, 100*time.Millisecond, time.Second, func() (bool, error) {
		before := Latest(ctx, c, e)
		open, _ = address.Listening(ctx, urls) // only the end of ctx is an error
		after := Latest(ctx, c, e)
		return len(open) == 0 || (before.Down && after.Down && before.At.Equal(after.At)), nil
	})
	if !isCertain || len(open) == 0 {
		return nil
	}
	cause := causeOf(takenPort)
	cause.Text += " at " + open[0]
	cause.Holds = true
	return cause
}

func isOwnAddress(url string) bool {
	return address.IsHere(url) || strings.Contains(url, "//0.0.0.0:") || strings.Contains(url, "//[::]:")
}

func (s Start) findUnwritable() *host.Cause {
	for _, dir := range directoriesOf(s.etcd) {
		at, err := disk.NearestDir(s.machine.Path(dir))
		if err != nil {
			continue // the check of the data reports it
		}
		var cause *host.Cause
		var stat unix.Statfs_t
		free, err := disk.FreeSpace(at)
		switch {
		case errors.Is(unix.Access(at, unix.W_OK), unix.EROFS):
			cause = causeOf(failingDisk)
			cause.Text = "the file system of " + dir + " is read-only"
		case err == nil && free < disk.Reserve: // it has room for one more segment of etcd's log
			cause = causeOf(fullDisk)
			cause.Text += fmt.Sprintf(": %s has %s free", dir, term.Bytes(free))
		case unix.Statfs(at, &stat) == nil && stat.Files > 0 && stat.Ffree == 0:
			cause = causeOf(fullDisk)
			cause.Text += ": " + dir + " has no free inode"
		default:
			continue
		}
		cause.Holds = true
		return cause
	}
	return nil
}

// MissingFile returns nil unless an etcd that runs has lost a file. It has those open, and so notices nothing
// until its next start.
func MissingFile(m *host.Machine, e *host.Workload) *host.Cause {
	isMissing := func(file string) bool {
		_, err := os.Stat(m.Path(file))
		return errors.Is(err, fs.ErrNotExist)
	}
	data, unclear := e.DataDir()
	wal, _ := e.WALDir()
	for _, file := range []string{datadir.DBPath(data), cmp.Or(wal, datadir.WALPath(data))} {
		if unclear == nil && isMissing(file) {
			return &host.Cause{
				Kind: host.OfData, Text: file + " is missing", Holds: true,
				Likely: "the data was removed or renamed while etcd ran, or data-dir was changed",
				Remedy: []hint.Text{
					hint.F("while it still runs, take a backup: {steward backup create}"),
					hint.F("put the data or the setting back; or stop etcd here, then: {steward recover}"),
				},
			}
		}
	}
	if e.Kind == host.Unit && !e.Container && filepath.IsAbs(e.Path) && isMissing(e.Path) {
		return &host.Cause{
			Kind: host.OfSurroundings, Text: e.Path + " is missing", Holds: true,
			Remedy: hint.List("install the same version of etcd again"),
		}
	}
	return nil
}

// directoriesOf returns the data directory, and that of the log if it is set.
func directoriesOf(e *host.Workload) []string {
	data, _ := e.DataDir() // if they are unclear, the layout is foreign
	wal, _ := e.WALDir()
	return slices.DeleteFunc([]string{data, wal}, func(dir string) bool { return dir == "" })
}

// unloadable are the codes of `tls check` for files with which etcd does not start.
var unloadable = []string{"unreadable", "encoding", "key", "unset"}

// Certificates returns the first role of an etcd that fails, and whether that keeps the etcd from starting.
// It returns nothing while a certificate has expired: `steward recover` replaces that first.
func Certificates(roles []check.Result, e *host.Workload) (cause *host.Cause, isObstacle bool) {
	for _, r := range roles {
		for _, p := range r.Problems {
			if r.Holder != e.Name || !p.Fails || p.Level != check.Critical {
				continue
			}
			if p.Code == "expired" {
				return nil, false
			}
			found := &host.Cause{
				Kind: host.OfCertificates, Text: "etcd does not work as " + r.Role + ": " + p.Text,
				File: fileAtFault(roles, r, p), Remedy: []hint.Text{p.Next}, Holds: true,
			}
			if !isObstacle && slices.Contains(unloadable, p.Code) {
				cause, isObstacle = found, true
			}
			cause = cmp.Or(cause, found)
		}
	}
	return cause, isObstacle
}

// fileAtFault returns the CA file that a problem names, or else the role's own file. A CA file that does not
// trust this certificate, but trusts another one, is taken to be right.
func fileAtFault(roles []check.Result, r check.Result, p check.Problem) string {
	words := strings.FieldsFunc(p.Text, func(c rune) bool { return c == ' ' || c == ':' })
	isCA := func(other check.Result) bool { return strings.HasSuffix(other.Role, " CA") }
	isNamed := func(ca check.Result) bool { return isCA(ca) && slices.Contains(words, ca.Where) }
	i := slices.IndexFunc(roles, isNamed)
	if i < 0 {
		// Each problem with a file names that file first, which can be the private key.
		named := slices.IndexFunc(words, filepath.IsAbs)
		if named >= 0 && slices.Contains(unloadable, p.Code) {
			return words[named]
		}
		return r.Where
	}
	ca := roles[i]
	isTrusted := func(other check.Result) bool {
		return !isCA(other) && len(ca.Chain) > 0 && slices.ContainsFunc(other.Chain, ca.Chain[0].Equal)
	}
	if (p.Code == "untrusted" || p.Code == "chain") && slices.ContainsFunc(roles, isTrusted) {
		return r.Where
	}
	return ca.Where
}

const fstab = "/etc/fstab"

// MissingMount returns nil unless the data of an etcd belongs on a file system that is not there. The
// directory then looks empty, and says nothing about the data.
func MissingMount(m *host.Machine, e *host.Workload) *host.Cause {
	for _, dir := range directoriesOf(e) {
		cause := UnmountedAbove(m, dir)
		if cause != nil {
			return cause
		}
	}
	return nil
}

// UnmountedAbove returns nil unless a directory belongs on a file system that is not there.
func UnmountedAbove(m *host.Machine, dir string) *host.Cause {
	paths := []string{path.Clean(dir)}
	target, err := disk.FollowLinks(m.Path(dir))
	if err == nil && m.Root == "/" {
		paths = append(paths, target)
	}
	for _, at := range paths {
		for ; at != "/" && at != "."; at = path.Dir(at) {
			file := declaresMount(m, at)
			d, err := disk.Inspect(m.Path(at))
			if file != "" && err == nil && !d.Mount {
				return &host.Cause{
					Kind: host.OfMount, Text: "nothing is mounted at " + at, File: file, Holds: true,
					Remedy: []hint.Text{hint.F("stop etcd if it runs, then: {systemctl start %s}", mountUnit(at))},
				}
			}
		}
	}
	return nil
}

func mountUnit(dir string) string { return unit.UnitNamePathEscape(dir) + ".mount" }

// declaresMount returns the file that has a file system mounted on a directory at boot; "" if none does.
func declaresMount(m *host.Machine, dir string) string {
	text, _ := m.Tree().Read(fstab) // a machine need not have one
	for line := range strings.Lines(string(text)) {
		fields := append(strings.Fields(line), "", "", "", "")
		isManual := slices.Contains(strings.Split(fields[3], ","), "noauto")
		point := path.Clean(strings.ReplaceAll(fields[1], `\040`, " "))
		if !strings.HasPrefix(fields[0], "#") && point == dir && !isManual {
			return fstab
		}
	}
	file := "/etc/systemd/system/" + mountUnit(dir)
	info, err := os.Stat(m.Path(file))
	if err == nil && info.Mode().IsRegular() { // a masked one leads to /dev/null
		return file
	}
	return ""
}

// Layout returns the mistake in the settings that keeps steward from changing an etcd; nil if there is none.
func Layout(e *host.Workload) *host.Cause {
	err := e.RefuseCopies(e.Copies)
	if err != nil {
		return &host.Cause{
			Kind: host.OfSettings, Text: err.Error(), Remedy: []hint.Text{fail.AdviceOf(err)},
			Holds: true, BarsChanges: true,
		}
	}
	if forced := e.Settings["force-new-cluster"]; forced.On() {
		return &host.Cause{
			Kind: host.OfSettings, ID: host.ForcesNew, Text: "etcd forms a new cluster at every start", File: forced.Source,
			Remedy: []hint.Text{hint.Plain("remove force-new-cluster from this file, and restart etcd")}, Holds: true,
		}
	}
	dir := e.Value("data-dir")
	_, isMounted := e.Outside(dir)
	_, err = e.DataDir()
	if err == nil || isMounted || dir == "" || e.Kind != host.StaticPod || e.ReadOnly != "" {
		return nil
	}
	return &host.Cause{
		Kind: host.OfMount, Text: err.Error(), File: e.File(), Holds: true, BarsChanges: true,
		Likely: "an edit after a restore has changed --data-dir, but not the volume",
		Remedy: []hint.Text{
			hint.F("in this file, set the mountPath of etcd's data volume to %s, and its hostPath to the "+
				"directory that has the data", dir),
		},
	}
}

// Scheme returns nil unless the member list has an etcd at a peer URL whose scheme it does not listen with.
// etcd keeps that list in its data, so an edit of the settings does not change the list.
func Scheme(e *host.Workload, voters []recovery.Member) *host.Cause {
	i := slices.IndexFunc(voters, func(m recovery.Member) bool { return m.Name == e.Member() })
	listeners := e.URLs("listen-peer-urls")
	if i < 0 || len(voters) < 2 || len(listeners) == 0 || e.Settings["listen-peer-urls"].Value == "" {
		return nil
	}
	listed := schemeOf(voters[i].PeerURL)
	if listed == "" || slices.ContainsFunc(listeners, func(u string) bool { return schemeOf(u) == listed }) {
		return nil
	}
	cause := causeOf(host.Plaintext)
	cause.Kind, cause.File, cause.Holds = host.OfSettings, e.Settings["listen-peer-urls"].Source, true
	cause.Text += fmt.Sprintf(": etcd listens on %s, but the member list has %s", listeners[0], voters[i].PeerURL)
	cause.Likely = "the scheme was changed in the settings, which etcd's member list does not follow"
	cause.Remedy = []hint.Text{hint.F("on each master, put %s:// back into etcd's URLs, and restart etcd", listed)}
	if listed == "http" {
		cause.Remedy = append(cause.Remedy, hint.F("then turn TLS on without an outage: {steward tls enable}"))
	}
	return cause
}

func schemeOf(raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		return ""
	}
	return u.Scheme
}
