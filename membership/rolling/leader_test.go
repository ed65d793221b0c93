package rolling

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/nftables"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

// patient keeps a busy machine from causing an election, which would fail writes.
const patient = "--election-timeout=3000"

// TestMoveAndRestart: no write fails in moves, or in the restart of the former leader that follows at once.
func TestMoveAndRestart(t *testing.T) {
	lab.System(t)
	t.Parallel()
	for version, serves := range map[string]string{"3.5": "plaintext", "3.6": "mixed", "3.7": "tls"} {
		t.Run(version, func(t *testing.T) {
			r := newRig(t, version, serves, 3, patient, "--bcrypt-cost=4")
			if serves == "plaintext" {
				r.enableAuth()
			}
			r.startSessions(false)
			failed := r.underLoad(serves, 1, 50, func() {
				stop := r.keepWriting()
				defer stop()
				leader := r.leader()
				for range 4 {
					r.moveLeader()
				}
				stop() // a member cannot catch up with writers that take all capacity
				r.restart(leader)
			})
			if failed > 0 || len(r.said) > 0 {
				t.Errorf("failed writes: %d; warnings: %q", failed, r.said)
			}
			keys, err := r.connect(r.schemes[0]).Get(t.Context(), "/steward/", clientv3.WithPrefix())
			if r.must(err); keys.Count > 0 {
				t.Errorf("keys remain: %v", keys.Kvs)
			}
		})
	}
}

// keepWriting keeps writes in flight at all times, at the rate that the machine allows.
func (r *rig) keepWriting() (stop func()) {
	cli := r.connect(r.schemes[0])
	ctx, cancel := context.WithCancel(r.t.Context())
	var writers sync.WaitGroup
	for range 3 {
		writers.Go(func() {
			for wait.Sleep(ctx, time.Millisecond) == nil {
				if _, err := cli.Put(ctx, "busy", ""); err != nil && ctx.Err() == nil {
					r.t.Errorf("a write failed: %v", err)
				}
			}
		})
	}
	return func() { cancel(); writers.Wait() }
}

func (r *rig) enableAuth() {
	for _, args := range []string{"user add root:secret", "auth enable"} {
		args += " --command-timeout 1m --dial-timeout 1m --endpoints " + r.Endpoint(0)
		r.must(exec.Command(lab.Tool(r.t, "etcdctl"), strings.Fields(args)...).Run())
	}
	r.password = "secret"
}

func TestMoveWaitsForAll(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRig(t, "3.6", "plaintext", 3, patient)
	r.startSessions(false)
	leader, absent := r.leader(), r.follower()
	r.sessions[absent].Close()
	err := r.sessions[leader].MoveLeaderWithAll(t.Context(), r.ids[absent])
	if now := r.leader(); !errors.Is(err, errAbsent) || now != leader {
		t.Errorf("member %d leads, want %d: %v", now, leader, err)
	}
}

// TestMoveWithoutHelp: the leadership moves although one session is absent and another cannot delay requests.
func TestMoveWithoutHelp(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRig(t, "3.6", "plaintext", 3, patient)
	r.startSessions(false)
	absent := r.follower()
	unable := (absent + 1) % 3
	r.sessions[absent].Close()
	r.sessions[unable].Close()
	o := r.sessions[unable].o
	o.Ports = nil
	defer StartMoveSession(o).Close()
	r.moveLeader()
	want := []string{
		fmt.Sprintf("writes in flight may fail: steward on m%d does not answer", absent),
		fmt.Sprintf("writes in flight may fail: steward on m%d cannot delay requests with nftables", unable),
	}
	if !slices.Equal(r.said, want) {
		t.Errorf("warnings: %q, want %q", r.said, want)
	}

	before := r.HashKV(t, r.leader(), 0).Header.Revision
	r.startSessions(true)
	r.moveLeader()
	if after := r.HashKV(t, r.leader(), 0).Header.Revision; after != before {
		t.Errorf("with Off, the revision went from %d to %d", before, after)
	}
}

// TestMoveStartsOver: a command dies between the two phases and is repeated. The move waits for it.
func TestMoveStartsOver(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRig(t, "3.7", "plaintext", 2, patient)
	r.startSessions(false)
	dying := r.sessions[r.follower()]
	dying.Close()
	ctx := t.Context()
	c, err := dying.dialMember(ctx)
	r.must(err)
	defer func() { _ = c.Close() }()
	await := func(phase string) (s signal) {
		_, _ = wait.Until(ctx, busyPoll, time.Minute, func() (bool, error) {
			signals, _ := c.readSignals(ctx)
			s = signals[phaseKey]
			return s.value == phase, nil
		})
		return s
	}
	repeated := make(chan *MoveSession, 1)
	go func() {
		_ = c.putSignal(ctx, memberKey(c.MemberID), await(phasePrepare))
		await(phaseDelay)
		repeated <- StartMoveSession(dying.o)
	}()
	r.moveLeader()
	(<-repeated).Close()
	if len(r.said) > 0 {
		t.Errorf("warnings: %q", r.said)
	}
}

// TestMoveAfterReconnect: a link that outlives a restart has another source port. The delay once held the
// session's own requests then, and so all clients until it expired.
func TestMoveAfterReconnect(t *testing.T) {
	t.Parallel()
	r := newRig(t, "3.6", "plaintext", 3, patient)
	r.startSessions(false)
	follower, ctx := r.follower(), t.Context()
	s := r.sessions[follower]
	s.Close()
	c, err := s.dialMember(ctx)
	r.must(err)
	defer func() { _ = c.Close() }()
	r.restart(follower)
	var assisting sync.WaitGroup
	defer assisting.Wait()
	assisting.Go(func() {
		_, _ = wait.Until(ctx, busyPoll, time.Minute, func() (bool, error) {
			signals, _ := c.readSignals(ctx)
			phase := signals[phaseKey]
			if phase.value == phasePrepare {
				s.assistMove(ctx, c, phase.lease)
			}
			return phase.value == phasePrepare, nil
		})
	})
	if r.moveLeader(); len(r.said) > 0 {
		t.Errorf("warnings: %q", r.said)
	}
}

// TestSessionLeavesPlaintext: a plan waits for plaintext clients to go, so the session must not stay one.
func TestSessionLeavesPlaintext(t *testing.T) {
	t.Parallel()
	r := newRig(t, "3.6", "mixed", 1)
	relay, err := net.Listen("tcp", "127.0.0.1:0")
	r.must(err)
	defer func() { _ = relay.Close() }()
	var access atomic.Pointer[probe.Access]
	access.Store(&probe.Access{Endpoints: []string{"http://" + relay.Addr().String()}, Timeout: time.Minute})
	current := func() (probe.Access, error) { return *access.Load(), nil }
	defer StartMoveSession(MoveOptions{Access: current}).Close()
	session, err := relay.Accept()
	r.must(err)
	member, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", r.port(0)))
	r.must(err)
	defer func() { _, _ = session.Close(), member.Close() }()
	go func() { _, _ = io.Copy(session, member) }()
	access.Store(new(r.access("https")))
	r.must(session.SetReadDeadline(time.Now().Add(linkLifetime)))
	if _, err := io.Copy(member, session); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the plaintext connection is still open")
	}
}

// TestDelayExpires: a delay that is never released, as after SIGKILL, ends by itself and loses nothing. It
// spares answers, exempt connections and other ports.
func TestDelayExpires(t *testing.T) {
	t.Parallel()
	needNftables(t)
	must := (&rig{t: t}).must
	port := int(netip.MustParseAddrPort(lab.FreeAddr(t)).Port())
	type path struct{ from, to net.Conn }
	listen := func(addr string) net.Listener {
		l, err := net.Listen("tcp", addr)
		must(err)
		t.Cleanup(func() { _ = l.Close() })
		return l
	}
	connect := func(l net.Listener) path {
		from, err := net.Dial("tcp", l.Addr().String())
		must(err)
		to, err := l.Accept()
		must(err)
		t.Cleanup(func() { _, _ = from.Close(), to.Close() })
		return path{from, to}
	}
	var delayed []path
	var exempt []netip.AddrPort
	spared := []path{connect(listen(lab.FreeAddr(t)))}
	for _, host := range []string{"127.0.0.1:", "[::1]:"} {
		l := listen(fmt.Sprint(host, port)) // once: a port is not free right after Close; see lab.FreeAddr
		client, own := connect(l), connect(l)
		delayed, spared = append(delayed, client), append(spared, own, path{client.to, client.from})
		exempt = append(exempt, netip.MustParseAddrPort(own.from.LocalAddr().String()))
	}
	start := time.Now()
	d, err := startDelay([]int{port, port}, exempt...)
	must(err)
	var readers sync.WaitGroup
	for _, p := range slices.Concat(delayed, spared) {
		_, err := p.from.Write([]byte{0})
		must(errors.Join(err, p.to.SetReadDeadline(start.Add(time.Minute))))
		readers.Go(func() {
			_, err := p.to.Read(make([]byte, 1))
			took := time.Since(start)
			if err != nil || took > delayExpiry*9/10 != slices.Contains(delayed, p) {
				t.Errorf("from %v to %v: %v after %v", p.from.LocalAddr(), p.to.LocalAddr(), err, took)
			}
		})
	}
	readers.Wait()
	exists := func() bool {
		_, err := new(nftables.Conn).ListTableOfFamily(d.table.Name, d.table.Family)
		return err == nil
	}
	before := exists()
	noAccess := func() (probe.Access, error) { return probe.Access{}, nil }
	StartMoveSession(MoveOptions{Ports: []int{port}, Access: noAccess}).Close()
	if !before || exists() {
		t.Errorf("the table exists: %v before the next session, %v after it", before, exists())
	}
}
