package lives

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/integration/lab"
)

// realSite has a directory and a host name for each machine.
type realSite struct {
	*realEtcd
	*realStore
	t             testing.TB
	life          Life
	dir, programs string
	masters       []*master
	keys, pins    []string // all that masters ever had; those in the configuration
	identities    []string
	recipient     string
	outage        bool
	nextStore     string    // of a rekey
	tick          time.Time // of the daily snapshot, which no life reaches
	console       Machine   // where commands for Master are typed

	// These are for a life with a network.
	wires    *wires
	s3       *lab.S3
	restores int
}

type master struct {
	name      Machine
	listen    string
	daemon    *lab.Process // nil while none runs
	paused    bool
	transport http.Transport
	enter     []string // runs a command in its network
	waits     bool     // for the end of an outage, to start its daemon
}

// NewReal returns a site with real etcd, real stores, and the programs in STEWARD_PROGRAMS or else in
// bin. Setting host names needs root.
func NewReal(t testing.TB, l Life) Site {
	lab.NeedRoot(t)
	s := &realSite{
		t: t, life: l, dir: t.TempDir(), console: Master, realStore: newRealStore(t),
		programs: lab.BuiltDir(),
		tick:     time.Now().UTC().Add(12 * time.Hour),
	}
	if l.Has("network") {
		s.wires = newWires(t, l.Masters())
		s.startS3()
	}
	s.realEtcd = startRealEtcd(t, l, s.wires)
	for i, m := range s.cluster.Members {
		s.masters = append(s.masters, &master{name: Machine(m.Name), listen: lab.FreeAddr(t), enter: m.Enter})
		if s.wires != nil {
			s.masters[i].transport.DialContext = s.wires.dialer(i)
			s.writeCredentials(Machine(m.Name), true)
		}
		s.LoseState(i, true)
	}
	s.addIdentity()
	s.Pin()
	return s
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *realSite) path(m Machine, name string) string { return filepath.Join(s.dir, string(m), name) }

// writeFile replaces a file at once, since a daemon may be reading it.
func (s *realSite) writeFile(path, text string) {
	check(s.t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(s.t, os.WriteFile(path+".new", []byte(text), 0o600))
	check(s.t, os.Rename(path+".new", path))
}

func (s *realSite) addIdentity() {
	id, err := age.GenerateX25519Identity()
	check(s.t, err)
	s.identities, s.recipient = append(s.identities, id.String()), id.Recipient().String()
	s.writeFile(s.path("", "identity"), strings.Join(s.identities, "\n"))
}

const (
	cardConfig = `store: %s
encryption: {recipients: [%s]}
trust: {%s}
listen: %s
clusters:
- name: main
  endpoints: [%s]
`
	masterConfig = `  snapshot: {schedule: "%d %d * * *", jitter: 0s}
  retention: {hourly: 0, daily: 0, weekly: 0, monthly: 0, any_moment: %v}
  prune: {schedule: never}
  verify: {schedule: never}
`
	copyConfig = "copies: [{name: second, store: %s, schedule: never}]\n"
)

// configure gives the identity to no daemon, as the manual advises.
func (s *realSite) configure() {
	pins := "hosts: [" + strings.Join(s.pins, ", ") + "]"
	if s.life.Has("unpinned") {
		pins = ""
	}
	endpoints := strings.Join(s.cluster.Endpoints(), ", ")
	for i, m := range s.masters {
		store := s.first
		if s.wires != nil { // as setup leaves it, a master knows only its own member
			store = s.s3.URL()
			endpoints = s.cluster.Endpoint(i)
		}
		text := fmt.Sprintf(cardConfig+masterConfig, store, s.recipient, pins, m.listen, endpoints,
			s.tick.Minute(), s.tick.Hour(), AnyMoment)
		if !s.life.Has("defaults") {
			text += "  changes: {flush: 1s}\n"
		}
		if s.wires != nil {
			text += s.networkConfig(m.name)
		}
		if s.life.Has("copy") {
			text += fmt.Sprintf(copyConfig, s.second)
		}
		s.writeFile(s.path(m.name, "config"), text)
	}
	for m, store := range map[Machine]string{Laptop: s.first, Spare: s.mirror} {
		nobody := lab.FreeAddr(s.t)
		s.writeFile(s.path(m, "config"), fmt.Sprintf(cardConfig, store, s.recipient, pins, nobody, "http://"+nobody))
	}
}

func (s *realSite) command(m Machine, program string, args ...string) *exec.Cmd {
	words := []string{"-c", `hostname "$0" && exec "$@"`, string(m)}
	for _, host := range s.masters {
		if host.name == m {
			words = append(words, host.enter...)
		}
	}
	cmd := exec.Command("sh", slices.Concat(words, []string{program}, args)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUTS}
	cmd.Dir = s.path(m, "")
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "GOMAXPROCS=1", "GOGC=400", "AWS_EC2_METADATA_DISABLED=true",
		"HOME=" + s.path(m, "state"), "STATE_DIRECTORY=" + s.path(m, "state"),
		"STEWARD_STATE=" + s.path(m, "state/root"), "CACHE_DIRECTORY=" + s.path(m, "cache"),
		"STEWARD_CONFIG=" + s.path(m, "config"),
	}
	if s.s3 != nil {
		cmd.Env = append(cmd.Env, "AWS_ACCESS_KEY_ID="+s.s3.Access, "AWS_SECRET_ACCESS_KEY="+s.s3.Secret)
	}
	return cmd
}

func (s *realSite) Wait(d time.Duration) { time.Sleep(d) }

func (s *realSite) SetOutage(out bool) {
	s.realStore.SetOutage(out)
	s.outage = out
	for i, m := range s.masters {
		if m.waits {
			s.Start(i)
		}
	}
}

func (s *realSite) Start(i int) {
	m := s.masters[i]
	m.waits = s.outage // stewardd exits without the store's directory, and systemd tries again
	if m.waits {
		return
	}
	m.daemon = lab.Start(s.t, "stewardd-"+string(m.name), s.command(m.name, filepath.Join(s.programs, "stewardd")))
	s.readStatus(m) // from then on, it handles signals
}

func (s *realSite) Stop(i int, kill bool) {
	m := s.masters[i]
	switch {
	case m.waits:
		m.waits = false
	case kill:
		m.daemon.Kill()
	default:
		m.daemon.Stop()
	}
	m.daemon = nil
	m.paused = false
}

// LoseState makes the new key itself, to know its pin.
func (s *realSite) LoseState(i int, withKey bool) {
	m := s.masters[i]
	path := s.path(m.name, "state/signing-key")
	key, _ := os.ReadFile(path) // a new master has none
	check(s.t, os.RemoveAll(filepath.Dir(path)))
	if withKey {
		public, private, err := ed25519.GenerateKey(nil)
		check(s.t, err)
		der, err := x509.MarshalPKCS8PrivateKey(private)
		check(s.t, err)
		key = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
		s.keys = append(s.keys, fmt.Sprintf("%s ed25519:%s", m.name, base64.StdEncoding.EncodeToString(public)))
	}
	s.writeFile(path, string(key))
}

func (s *realSite) Pin() {
	s.pins = slices.Clone(s.keys)
	s.configure()
}

func (s *realSite) runningMasters() []*master {
	return slices.DeleteFunc(slices.Clone(s.masters), func(m *master) bool {
		return m.daemon == nil || m.paused
	})
}

func (s *realSite) Reload() {
	for _, m := range s.runningMasters() {
		check(s.t, m.daemon.Signal(syscall.SIGHUP))
	}
}

// daemonStatus is a part of /status.json.
type daemonStatus struct {
	Store    string   // empty until it was read
	NotReady []string `json:"not_ready"`
	Findings []Alarm
	View     struct{ Findings []Alarm }
	Recorder struct {
		State, Unreached string
		Through          time.Time
		Revision         int64
	}
}

func (s *realSite) readStatus(m *master) daemonStatus {
	var status struct{ Clusters [1]daemonStatus }
	lab.Eventually(s.t, patience, "stewardd answers", func() error {
		if m.daemon.Ended() {
			s.t.Fatalf("stewardd has ended: %v", m.daemon.Err())
		}
		resp, err := (&http.Client{Timeout: patience, Transport: &m.transport}).Get("http://" + m.listen + "/status.json")
		if err != nil {
			return err
		}
		defer func() { _ = resp.Body.Close() }()
		return json.NewDecoder(resp.Body).Decode(&status)
	})
	return status.Clusters[0]
}

func (s *realSite) Recorded(rev int64, after time.Time) bool {
	return slices.ContainsFunc(s.runningMasters(), func(m *master) bool {
		status := s.readStatus(m)
		r := status.Recorder
		return r.State == "recording" && r.Revision == rev && r.Through.After(after) && r.Unreached == "" &&
			status.Store != "" && !hasKind(status.Findings, "backup-none")
	})
}

func (s *realSite) Spooled(rev int64) bool {
	found := false
	_ = filepath.WalkDir(s.path(Master, "state"), func(path string, _ os.DirEntry, _ error) error {
		found = found || strings.Contains(filepath.Base(path), fmt.Sprintf("-%016x-", rev))
		return nil
	})
	return found
}
