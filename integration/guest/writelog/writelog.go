// Package writelog reads the log in which QEMU's blklogwrites records the requests to a disk, and builds the
// disks that a power cut during those requests can leave.
package writelog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// The log has the format of Linux's dm-log-writes: a sector with a header, then for each request a sector
// with an entry, followed by the data.
type (
	header struct {
		Magic, Version, Entries uint64
		SectorSize              uint32
	}
	entry struct{ Sector, Sectors, Flags int64 }
)

const (
	sectorSize = 512
	magic      = 0x6a736677736872
	flushFlag  = 1 << 0
	// discardFlag means that no data follow.
	discardFlag = 1 << 2
	maxSectors  = 1 << 22
)

// A Request is a write, a flush, or a discard, which has no effect here.
type Request struct {
	Offset int64
	Data   []byte
	// Flush makes all earlier writes durable.
	Flush bool
	// Mark is set by the caller for a write that only notes a point in time, and is no part of the disk.
	Mark bool
}

// A Reader reads a log, which may still grow between its calls.
type Reader struct {
	log io.Reader
	// Flushed is the number of requests up to the last flush before NewReader.
	Flushed int
}

// NewReader reads the header of a log, which QEMU writes at the first flush.
func NewReader(log io.Reader) (*Reader, error) {
	var h header
	if err := readSector(log, &h); err != nil {
		return nil, fmt.Errorf("read the header of the write log: %w", err)
	}
	if h.Magic != magic || h.Version != 1 || h.SectorSize != sectorSize {
		return nil, fmt.Errorf("unknown header of the write log: %+v", h)
	}
	return &Reader{log: log, Flushed: int(h.Entries)}, nil
}

// Next returns the next request, or io.EOF at the end of the log.
func (r *Reader) Next() (Request, error) {
	var e entry
	if err := readSector(r.log, &e); err != nil {
		return Request{}, err
	}
	if e.Flags == discardFlag {
		return Request{}, nil
	}
	if e.Flags&^flushFlag != 0 || e.Sector < 0 || e.Sectors < 0 || e.Sectors > maxSectors ||
		(e.Sectors == 0) != (e.Flags == flushFlag) {
		return Request{}, fmt.Errorf("unknown entry in the write log: %+v", e)
	}
	data := make([]byte, e.Sectors*sectorSize)
	_, err := io.ReadFull(r.log, data)
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return Request{Offset: e.Sector * sectorSize, Data: data, Flush: e.Flags == flushFlag}, err
}

// Rest returns the requests up to the end of the log.
func (r *Reader) Rest() (all []Request, err error) {
	for {
		next, err := r.Next()
		if errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		all = append(all, next)
	}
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
