// Package guest moves a machine of package machines into QEMU, where it has a kernel, a clock and a disk of
// its own. A power cut there loses everything that was not synced. The disk can also drop writes, or return
// to any earlier write.
//
// The processor is always emulated, since nested KVM hangs on some hosts. That is slow, so only one guest
// runs on a host at a time. A guest keeps the files, the address and the network namespace of its machine,
// and ends with it.
package guest

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// The name of the cached kernel's directory has a hash of these.
var (
	//go:embed setup
	setupScript []byte
	//go:embed init
	initScript []byte
)

const (
	emulator = "qemu-system-x86_64"
	lockFile = "/run/etcd-steward-guest.lock"
	// bootTimeout is twenty times what a boot takes on an idle host.
	bootTimeout = 5 * time.Minute
)

// A Guest is a virtual machine. Run may be called concurrently, but not during Boot.
type Guest struct {
	machine *machines.Machine
	kernel  string // directory
	dir     string // of its disk
	qemu    *lab.Process
}

// From shuts a machine down, and returns a guest with a copy of its disk. The guest is off until Boot. The
// machine must not boot again. From waits until the tests of other guests have ended.
func From(t lab.T, m *machines.Machine) *Guest {
	t.Helper()
	g := &Guest{machine: m, kernel: requireKernel(t), dir: t.TempDir()}
	lock, err := os.OpenFile(lockFile, os.O_CREATE|os.O_RDWR, 0o600)
	if err == nil {
		t.Cleanup(func() { _ = lock.Close() })
		err = unix.Flock(int(lock.Fd()), unix.LOCK_EX)
	}
	if err != nil {
		t.Fatalf("wait for other guests: %v", err)
	}
	installAgent(t, m)
	m.Shutdown(t)
	onHost(t, "mke2fs", "-q", "-t", "ext4", "-d", m.Root, g.file(diskFile), diskSize)
	onHost(t, "ip", "netns", "exec", m.Namespace(), "sh", "-ec", `ip addr flush dev eth0
		ip tuntap add dev tap0 mode tap
		ip link add br0 up type bridge stp_state 0
		ip link set eth0 master br0
		ip link set tap0 master br0 up`)
	return g
}

// requireKernel returns the directory that the setup script made, or skips the test. In CI it fails instead.
func requireKernel(t lab.T) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	sum := sha256.Sum256(slices.Concat(setupScript, initScript))
	dir := filepath.Join(cache, "etcd-steward", fmt.Sprintf("guest-%x", sum[:6]))
	_, noKernel := os.Stat(dir)
	_, noEmulator := exec.LookPath(emulator)
	if err = errors.Join(err, noKernel, noEmulator); err != nil {
		reason := fmt.Sprintf("guests are not installed: run `make soak-setup`: %v", err)
		required := os.Getenv("CI") != "" && runtime.GOARCH == "amd64"
		if s, ok := t.(interface{ Skip(...any) }); ok && !required {
			s.Skip(reason)
		}
		t.Fatalf("%s", reason)
	}
	return dir
}

func (g *Guest) file(name string) string { return filepath.Join(g.dir, name) }

func onHost(t lab.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
}

// Boot starts a guest that is off, and waits until it runs commands. Its services may still be starting.
func (g *Guest) Boot(t lab.T) {
	t.Helper()
	g.bootFrom(t, "-blockdev", g.fileNode("disk", diskFile))
}

// bootFrom boots with the arguments that define the block node "disk".
func (g *Guest) bootFrom(t lab.T, disk ...string) {
	t.Helper()
	args := []string{
		"netns", "exec", g.machine.Namespace(),
		"nice", "-n", "-5", // on a busy host, timeouts in the guest would expire otherwise
		emulator, "-M", "q35", "-accel", "tcg,tb-size=256", "-cpu", "qemu64,+rdrand", "-m", "1536",
		"-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-serial", "stdio",
		"-kernel", filepath.Join(g.kernel, "kernel"), "-initrd", filepath.Join(g.kernel, "initrd"),
		"-append", "console=ttyS0 quiet panic=-1 no_timer_check mitigations=off cryptomgr.notests " +
			"address=" + g.machine.IP,
		"-netdev", "tap,id=net,ifname=tap0,script=no,downscript=no",
		"-device", "virtio-net-pci,netdev=net,romfile=", "-device", "virtio-blk-pci,drive=disk",
	}
	g.qemu = lab.Start(t, "qemu", exec.Command("ip", append(args, disk...)...))
	lab.Eventually(t, bootTimeout, "the guest boots", func() error {
		select {
		case <-g.qemu.Done():
			t.Fatalf("QEMU ended: %v", g.qemu.Err())
		default:
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		return g.Run(ctx, "systemctl", "start", "dbus").Err()
	})
	g.SetClock(t, 0) // the hardware clock has whole seconds only
}

// PowerCut kills QEMU. The guest stays off until Boot.
func (g *Guest) PowerCut() { g.qemu.Kill() }

// SetClock sets the guest's clock ahead of the host's, until the next boot.
func (g *Guest) SetClock(t lab.T, ahead time.Duration) {
	t.Helper()
	g.Script(t, "date -s "+time.Now().Add(ahead).UTC().Format(time.RFC3339Nano))
}
