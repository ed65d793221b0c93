// Command demo shows the main job on real parts. stewardd backs up three etcd members, a mistake deletes
// their keys, and the cluster is lost. steward restores the revision before the mistake, which no snapshot
// has. The demo exits with 1 if any restored member differs from the original.
//
// It needs only steward and stewardd, and with -s3 the lab's S3 server. It uses free loopback ports and one
// temporary directory, and leaves nothing behind.
package main

import (
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"etcd-steward/integration/lab"
)

// patience bounds each wait. It only has to end a demo that hangs.
const patience = time.Minute

func main() {
	if os.Args[0] == memberProgram {
		fmt.Fprintln(os.Stderr, serveMember(os.Args[1]))
		os.Exit(1)
	}
	s3 := flag.Bool("s3", false, "back up to an S3 server (bin/tools/versitygw) instead of a directory")
	bin := flag.String("bin", "bin", "`directory` with steward and stewardd")
	flag.Parse()
	// A closed pipe or terminal must not end the process before it has cleaned up.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE, syscall.SIGHUP)
	os.Exit(lab.Run(func(t lab.T) {
		defer func() {
			// Ctrl-C fails the current step, which is no reason to print every server's log.
			if t.Context().Err() != nil {
				_ = recover()
				fmt.Println("\nInterrupted.")
			}
		}()
		newDemo(t, *bin).play(*s3)
	}))
}

// A demo is one run.
type demo struct {
	lab.T
	bin     string // has steward and stewardd
	dir     string // the working directory of all children
	members []*member
	daemon  *lab.Process
}

// newDemo replaces this process's environment, so that no child inherits the host's settings or keys.
func newDemo(t lab.T, bin string) *demo {
	d := &demo{T: t}
	var err error
	d.bin, err = filepath.Abs(bin)
	d.must(err)
	for _, program := range []string{"steward", "stewardd"} {
		if _, err := os.Stat(filepath.Join(d.bin, program)); err != nil {
			d.Fatalf("demo: %v\nhint: run `make demo` in the checkout", err)
		}
	}
	d.dir, err = filepath.Abs(t.TempDir())
	d.must(err)
	os.Clearenv()
	// Without CREDENTIALS_DIRECTORY, root would use those in /etc/steward.
	for _, name := range []string{"HOME", "TMPDIR", "CREDENTIALS_DIRECTORY"} {
		d.must(os.Setenv(name, d.dir))
	}
	d.must(os.Setenv("AWS_EC2_METADATA_DISABLED", "true"))
	return d
}

func (d *demo) play(s3 bool) {
	began := time.Now()
	where, store := "a directory", d.directoryStore
	if s3 {
		where, store = "S3", d.s3Store
	}
	heading("1. Back up three etcd members to %s, encrypted and signed", where)
	d.createCluster()
	d.placeOrders()
	say("Started m1, m2 and m3 on loopback, and wrote %d keys below %s.", orders, orderPrefix)
	d.configure(store())
	d.startDaemon()
	snapshot := d.awaitSnapshot()
	good := d.payOrders()
	d.awaitRecorded(good)
	say("stewardd took a snapshot at revision %d, then recorded %d more changes.", snapshot, good-snapshot)
	d.showSteward("backup", "verify", "--identity", identityFile)
	d.showHealth()
	before := d.readStates()

	heading("\n2. Make a mistake, then lose the cluster")
	deleted, bad := d.deleteOrders()
	say("Deleted all %d keys below %s.", deleted, orderPrefix)
	if d.awaitRecorded(bad).Snapshot >= good {
		d.Fatalf("demo: a snapshot has revision %d, so the change log would not be needed", good)
	}
	d.destroyDaemon()
	d.destroyCluster()
	say("Killed stewardd and all members, and removed their data directories.")

	heading("\n3. Find the mistake in the backup")
	d.showSteward("keys", "history", orderKey(42), "--identity", identityFile)

	heading("\n4. Restore revision %d, the moment before", good)
	d.restoreMembers(good)
	d.startMembers()
	say("Restored m2 and m3 the same way, and started all three.")
	say("(--bump-revision 0 keeps the hashes comparable. For Kubernetes, omit it.)")

	heading("\n5. Compare etcd's own hash of all keys and their history (HashKV)")
	d.must(compareStates(os.Stdout, before, d.readStates()))
	say("\nAll %d keys are back, with their revisions and leases. The demo took %.0f s.", deleted,
		time.Since(began).Seconds())
}

func (d *demo) must(err error) {
	if err != nil {
		d.Fatalf("demo: %v", err)
	}
}
