package plaintext

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"etcd-steward/internal/fail"
)

const endingVariable = "STEWARD_TEST_ENDING"

// raise returns when the signal has had time to act.
func raise(s syscall.Signal) {
	_ = syscall.Kill(os.Getpid(), s)
	time.Sleep(100 * time.Millisecond)
}

// endings are programs that own the directory "owned", and never release it.
var endings = map[string]struct {
	run  func()
	code int
	left []string
}{
	"a return": {func() {}, 0, nil},
	"a panic":  {func() { panic("bug") }, crashed, nil},
	"two hangups and an interrupt": {
		func() { raise(syscall.SIGHUP); raise(syscall.SIGHUP); raise(syscall.SIGINT) }, 0, nil,
	},
	"two interrupts": {func() { raise(syscall.SIGINT); raise(syscall.SIGINT); select {} }, 130, nil},
	"an exit amid renames": {func() {
		_ = Publish(func() error { raise(syscall.SIGQUIT); return os.Rename("owned", "result") })
		select {}
	}, crashed, []string{"result/db"}},
}

func TestMain(m *testing.M) {
	if ending, isChild := endings[os.Getenv(endingVariable)]; isChild {
		Main(func() fail.Code {
			Watch(syscall.SIGINT, syscall.SIGHUP)
			OwnPath("owned")
			if err := os.MkdirAll("owned/db", 0o700); err != nil {
				fmt.Println(err)
				return fail.Failed
			}
			ending.run()
			return fail.OK
		})
	}
	m.Run()
}

func TestEndings(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range endings {
		cmd := exec.Command(self)
		cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), endingVariable+"="+name)
		said, _ := cmd.CombinedOutput()
		left, _ := filepath.Glob(cmd.Dir + "/*/*")
		isWanted := func(got, want string) bool { return got == filepath.Join(cmd.Dir, want) }
		if cmd.ProcessState.ExitCode() != want.code || !slices.EqualFunc(left, want.left, isWanted) {
			t.Errorf("%s: %v, and %q is left: %s", name, cmd.ProcessState, left, said)
		}
	}
}
