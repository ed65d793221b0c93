package guest

import (
	"errors"
	"fmt"
	"io"
	"os"

	"etcd-steward/integration/guest/writelog"
	"etcd-steward/integration/lab"
)

const (
	diskFile = "disk.img"
	baseFile = "base.img" // the disk before the recorded writes
	logFile  = "log.img"
	diskSize = "16G" // sparse

	spareFile = "spare.img"
	spareSize = "256G" // sparse
)

// fileNode returns a block node of QEMU. The host outlives every power cut, so it need not sync the file.
func (g *Guest) fileNode(node, file string) string {
	return "driver=file,cache.no-flush=on,node-name=" + node + ",filename=" + g.file(file)
}

// DropWrites makes the disk acknowledge writes and flushes without storing anything, until the next boot.
func (g *Guest) DropWrites(t lab.T) {
	t.Helper()
	g.Script(t, `dmsetup load root --table "0 $(blockdev --getsz /dev/vda) flakey /dev/vda 0 0 1 1 drop_writes"
		dmsetup resume --noudevsync --noflush --nolockfs root`)
}

// BootRecording is Boot with a log of all writes to the disk, until the next power cut.
func (g *Guest) BootRecording(t lab.T) {
	t.Helper()
	onHost(t, "cp", "--sparse=always", g.file(diskFile), g.file(baseFile))
	onHost(t, "truncate", "-s", "0", g.file(logFile))
	g.bootFrom(t, "-blockdev", g.fileNode("data", diskFile), "-blockdev", g.fileNode("log", logFile),
		"-blockdev", "driver=blklogwrites,node-name=disk,file=data,log=log,log-sector-size=512")
}

// BootWithSpare is Boot with an empty second disk, /dev/vdb. Log has all writes to it.
func (g *Guest) BootWithSpare(t lab.T) {
	t.Helper()
	onHost(t, "truncate", "-s", "0", g.file(spareFile), g.file(logFile))
	onHost(t, "truncate", "-s", spareSize, g.file(spareFile))
	g.bootFrom(t, "-blockdev", g.fileNode("disk", diskFile),
		"-blockdev", g.fileNode("data", spareFile), "-blockdev", g.fileNode("log", logFile),
		"-blockdev", "driver=blklogwrites,node-name=spare,file=data,log=log,log-sector-size=512",
		"-device", "virtio-blk-pci,drive=spare,addr=0x10,discard=off,write-zeroes=off")
	g.Script(t, "dd if=/dev/zero of=/dev/vdb count=1 conv=fsync") // the first flush writes the log's header
}

// Log opens the log of BootRecording or BootWithSpare, until the test ends. Read it while the disk is idle.
func (g *Guest) Log(t lab.T) *writelog.Reader {
	t.Helper()
	f, err := os.Open(g.file(logFile))
	if err != nil {
		t.Fatalf("open the write log: %v", err)
	}
	t.Cleanup(func() { _ = f.Close() })
	log, err := writelog.NewReader(f)
	if err != nil {
		t.Fatalf("%v", err)
	}
	return log
}

// Recorded returns the number of requests in the log, up to the last flush. Each is a crash point.
func (g *Guest) Recorded(t lab.T) int {
	t.Helper()
	return g.Log(t).Flushed
}

// Rewind gives a guest that is off the disk that it had after the first n recorded requests.
func (g *Guest) Rewind(t lab.T, n int) {
	t.Helper()
	onHost(t, "cp", "--sparse=always", g.file(baseFile), g.file(diskFile))
	log := g.Log(t)
	disk, err := os.OpenFile(g.file(diskFile), os.O_WRONLY, 0)
	if err == nil {
		err = errors.Join(replayLog(disk, log, n), disk.Close())
	}
	if err != nil {
		t.Fatalf("rewind the disk: %v", err)
	}
}

func replayLog(disk io.WriterAt, log *writelog.Reader, n int) error {
	for i := range n {
		r, err := log.Next()
		if err == nil {
			_, err = disk.WriteAt(r.Data, r.Offset)
		}
		if err != nil {
			return fmt.Errorf("request %d: %w", i, err)
		}
	}
	return nil
}
