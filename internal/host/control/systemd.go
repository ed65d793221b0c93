package control

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	sd "github.com/coreos/go-systemd/v22/dbus"
	"github.com/godbus/dbus/v5"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Verb is what systemd does with a unit.
type Verb string

// The verbs. VerbBegin does not wait until the unit is up: an etcd with Type=notify is up only when its
// cluster has a leader.
const (
	VerbStart Verb = "start"
	VerbBegin Verb = "begin to start"
	VerbStop  Verb = "stop"
	// VerbRestart is one job of systemd, which a crash of the caller cannot interrupt. It also starts a
	// stopped unit. Like VerbBegin, it does not wait.
	VerbRestart Verb = "begin to restart"
	// verbTryRestart leaves a stopped unit stopped, and waits for the job.
	verbTryRestart Verb = "restart"
)

// Services is the part of systemd that this package needs. All calls are idempotent.
type Services interface {
	// Do starts or stops a unit and waits for systemd's job. Stopping a unit that does not exist is
	// no error.
	Do(ctx context.Context, verb Verb, unit string) error
	// Enable makes the unit start with the machine, or not.
	Enable(ctx context.Context, unit string, on bool) error
	// Unmask removes a mask, if there is one.
	Unmask(ctx context.Context, unit string) error
	// Reload makes systemd read its files again.
	Reload(ctx context.Context) error
	// State returns the state of a unit. If the unit does not exist, UnitState.Load is not-found.
	State(ctx context.Context, unit string) (UnitState, error)
}

// UnitState is the state of a unit, in systemd's words.
type UnitState struct {
	Load   string // loaded, masked, not-found
	Active string // active, activating, inactive, failed
	Sub    string // running, auto-restart
	File   string // enabled, disabled, masked
	Result string // success, exit-code, timeout
	PID    int    // of the main process, in systemd's own namespace; 0 if there is none
	// Invocation is different after every start.
	Invocation string
	// Started is when the last main process began; zero if there was none since the unit was loaded.
	Started time.Time
	// NeedsReload reports that the unit's files have changed since systemd has read them.
	NeedsReload bool
}

// Running reports whether the unit has, or is about to have, a process.
func (s UnitState) Running() bool {
	return s.Active == "active" || s.Active == "activating" || s.Active == "reloading" ||
		s.Active == "deactivating"
}

// systemd implements Services over the system's D-Bus, or without one over systemd's own socket, which root
// can use.
type systemd struct {
	socket string // of the bus of a machine that is seen through a directory; "" for this machine's
	mu     sync.Mutex
	conn   *sd.Conn
}

var _ Services = (*systemd)(nil)

// connect opens the connection on first use, and again if it was lost. It outlives the context of the call.
func (s *systemd) connect() (*sd.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil && s.conn.Connected() {
		return s.conn, nil
	}
	var err error
	if s.socket == "" {
		s.conn, err = sd.NewWithContext(context.Background())
	} else {
		s.conn, err = sd.NewConnection(func() (*dbus.Conn, error) {
			conn, err := dbus.Dial("unix:path=" + s.socket)
			if err != nil {
				return nil, err
			}
			if err := errors.Join(conn.Auth([]dbus.Auth{dbus.AuthExternal("0")}), conn.Hello()); err != nil {
				return nil, errors.Join(err, conn.Close())
			}
			return conn, nil
		})
	}
	if err != nil {
		s.conn = nil
		return nil, fail.Hint(fmt.Errorf("connect to systemd: %w", err),
			"run steward as root, on a machine that systemd runs")
	}
	return s.conn, nil
}

// Do implements Services.
func (s *systemd) Do(ctx context.Context, verb Verb, unit string) error {
	conn, err := s.connect()
	if err != nil {
		return err
	}
	job := conn.StopUnitContext
	if verb != VerbStop {
		job = conn.StartUnitContext
		// Earlier failures would keep it from starting. That there are none is an error, too.
		_ = conn.ResetFailedUnitContext(ctx, unit)
	}
	switch verb {
	case verbTryRestart:
		job = conn.TryRestartUnitContext
	case VerbRestart:
		job = conn.RestartUnitContext
	}
	done := make(chan string, 1)
	_, err = job(ctx, unit, "replace", done)
	switch {
	case verb == VerbStop && (isMissing(err) || hasName(err, "UnitMasked")):
		return nil
	case err != nil:
		return fmt.Errorf("%s %s: %w", verb, unit, err)
	case verb == VerbBegin, verb == VerbRestart:
		return nil
	}
	select {
	case result := <-done:
		if result == "done" || verb == VerbStop && result == "skipped" {
			return nil
		}
		return s.explainJob(ctx, verb, unit, result)
	case <-ctx.Done():
		return fmt.Errorf("%s %s: %w", verb, unit, context.Cause(ctx))
	}
}

// explainJob returns the error of a job that did not succeed.
func (s *systemd) explainJob(ctx context.Context, verb Verb, unit, result string) error {
	err := fmt.Errorf("%s %s: systemd reports %q", verb, unit, result)
	if result == "assert" {
		return fail.Hint(fmt.Errorf("%w: an assertion keeps it from starting", err),
			hint.F("{systemctl cat %s} shows the assertion", unit))
	}
	if st, serr := s.State(ctx, unit); serr == nil {
		err = fmt.Errorf("%w (%s, %s, %s)", err, st.Active, st.Sub, st.Result)
	}
	return fail.Hint(err, hint.F("{journalctl -u %s -e} shows its log; {steward doctor -u %s} explains it", unit, unit))
}

func hasName(err error, name string) bool {
	var e dbus.Error
	return errors.As(err, &e) && e.Name == "org.freedesktop.systemd1."+name
}

func isMissing(err error) bool { return hasName(err, "NoSuchUnit") }

// Enable implements Services.
func (s *systemd) Enable(ctx context.Context, unit string, on bool) error {
	conn, err := s.connect()
	if err != nil {
		return err
	}
	st, err := s.State(ctx, unit)
	if err != nil {
		return err
	}
	// "enabled-runtime" ends with the next boot.
	if st.File != "" && (on && st.File == "enabled" || !on && !strings.HasPrefix(st.File, "enabled")) {
		return nil
	}
	if !on {
		if _, err := conn.DisableUnitFilesContext(ctx, []string{unit}, false); err != nil && !isMissing(err) {
			return fmt.Errorf("disable %s: %w", unit, err)
		}
		return s.Reload(ctx)
	}
	installs, _, err := conn.EnableUnitFilesContext(ctx, []string{unit}, false, false)
	if err == nil && !installs {
		err = fail.Hint(errors.New("the unit has no [Install] section, so it cannot start with the machine"),
			hint.F("{systemctl edit --full %s}, add [Install] and WantedBy=multi-user.target, and repeat the command", unit))
	}
	if err != nil {
		return fmt.Errorf("enable %s: %w", unit, err)
	}
	return s.Reload(ctx)
}

// Unmask implements Services.
func (s *systemd) Unmask(ctx context.Context, unit string) error {
	conn, err := s.connect()
	if err != nil {
		return err
	}
	for _, runtime := range []bool{false, true} {
		if _, err := conn.UnmaskUnitFilesContext(ctx, []string{unit}, runtime); err != nil &&
			!isMissing(err) {
			return fmt.Errorf("unmask %s: %w", unit, err)
		}
	}
	return nil
}

// Reload implements Services.
func (s *systemd) Reload(ctx context.Context) error {
	conn, err := s.connect()
	if err != nil {
		return err
	}
	if err := conn.ReloadContext(ctx); err != nil {
		return fmt.Errorf("systemctl daemon-reload: %w", err)
	}
	return nil
}

// State implements Services.
func (s *systemd) State(ctx context.Context, unit string) (UnitState, error) {
	conn, err := s.connect()
	if err != nil {
		return UnitState{}, err
	}
	p, err := conn.GetAllPropertiesContext(ctx, unit)
	if err != nil {
		return UnitState{}, fmt.Errorf("read the state of %s from systemd: %w", unit, err)
	}
	text := func(name string) string {
		s, _ := p[name].(string)
		return s
	}
	st := UnitState{
		Load: text("LoadState"), Active: text("ActiveState"), Sub: text("SubState"),
		File: text("UnitFileState"), Result: text("Result"),
	}
	if id, ok := p["InvocationID"].([]byte); ok {
		st.Invocation = hex.EncodeToString(id)
	}
	st.NeedsReload, _ = p["NeedDaemonReload"].(bool)
	if micros, _ := p["ExecMainStartTimestamp"].(uint64); micros > 0 {
		st.Started = time.UnixMicro(int64(micros))
	}
	if pid, ok := p["MainPID"].(uint32); ok {
		st.PID = int(pid)
	}
	return st, nil
}
