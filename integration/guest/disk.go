package guest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"etcd-steward/integration/lab"
)

const (
	diskFile = "disk.img"
	baseFile = "base.img" // the disk before the recorded writes
	logFile  = "log.img"
	diskSize = "16G" // sparse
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

// The log has the format of Linux's dm-log-writes: a sector with a logHeader, then for each request a sector
// with a logEntry, followed by the data.
type (
	logHeader struct{ Magic, Version, Entries uint64 }
	logEntry  struct{ Sector, Sectors, Flags int64 }
)

const (
	sectorSize  = 512
	logMagic    = 0x6a736677736872
	discardFlag = 1 << 2 // no data follow
)

// Recorded returns the number of requests in the log, up to the last flush. Each is a crash point.
func (g *Guest) Recorded(t lab.T) int {
	t.Helper()
	var h logHeader
	log, err := os.Open(g.file(logFile))
	if err == nil {
		err = errors.Join(readSector(log, &h), log.Close())
	}
	if err != nil || h.Magic != logMagic {
		t.Fatalf("read the log of writes: header %+v: %v", h, err)
	}
	return int(h.Entries)
}

// Rewind gives a guest that is off the disk that it had after the first n recorded requests.
func (g *Guest) Rewind(t lab.T, n int) {
	t.Helper()
	onHost(t, "cp", "--sparse=always", g.file(baseFile), g.file(diskFile))
	log, err := os.Open(g.file(logFile))
	if err != nil {
		t.Fatalf("rewind the disk: %v", err)
	}
	defer func() { _ = log.Close() }()
	disk, err := os.OpenFile(g.file(diskFile), os.O_WRONLY, 0)
	if err == nil {
		err = errors.Join(replayLog(disk, log, n), disk.Close())
	}
	if err != nil {
		t.Fatalf("rewind the disk: %v", err)
	}
}

func replayLog(disk io.WriterAt, log io.Reader, n int) error {
	if err := readSector(log, new(logHeader)); err != nil {
		return err
	}
	for i := range n {
		var e logEntry
		err := readSector(log, &e)
		if err == nil && e.Flags&discardFlag == 0 {
			_, err = io.CopyN(io.NewOffsetWriter(disk, e.Sector*sectorSize), log, e.Sectors*sectorSize)
		}
		if err != nil {
			return fmt.Errorf("request %d: %w", i, err)
		}
	}
	return nil
}

// readSector reads one sector, and decodes its beginning.
func readSector(r io.Reader, v any) error {
	sector := make([]byte, sectorSize)
	if _, err := io.ReadFull(r, sector); err != nil {
		return err
	}
	_, err := binary.Decode(sector, binary.LittleEndian, v)
	return err
}
