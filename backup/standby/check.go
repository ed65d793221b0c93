package standby

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"os"
	"syscall"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/platform"
)

const (
	// checkCounts is how long a reader relies on a check. An update repeats the check after checkEvery.
	checkCounts = 10 * time.Minute
	checkEvery  = 7 * time.Minute
	// diskEvery is how often a check bypasses the page cache. A reflink gets the bytes on the disk.
	diskEvery = time.Hour
)

// A check records that an update has read the whole file, and has found it intact.
type check struct {
	// Began is when it began, and FromDisk when the last one began that emptied the page cache first.
	Began    platform.Moment `json:"began"`
	FromDisk platform.Moment `json:"from_disk"`
	// Revision and Sum are those of the head at that time.
	Revision revision.Revision `json:"revision"`
	Sum      uint64            `json:"sum"`
	// Proof is the newest one that the file was found to have.
	Proof *changelog.Proof `json:"proof,omitempty"`
	// File is the file as the last update has left it.
	File stamp `json:"file"`
}

// age returns the time since the check began. c can be nil.
func (c *check) age() time.Duration {
	if c == nil {
		return math.MaxInt64
	}
	return ageOf(c.Began)
}

// ageOf returns the time since m. A moment of another boot or in the future is infinitely old.
func ageOf(m platform.Moment) time.Duration {
	if age := platform.CurrentMoment().Since(m); age > 0 {
		return age
	}
	return math.MaxInt64
}

// A stamp changes if a file is written or replaced. Unlike the modification time, the time of the inode's
// last change cannot be set back.
type stamp struct {
	Inode   uint64 `json:"inode"`
	Size    int64  `json:"size"`
	Changed int64  `json:"changed_ns"`
}

func stampOf(st fs.FileInfo) stamp {
	sys := st.Sys().(*syscall.Stat_t)
	return stamp{sys.Ino, st.Size(), platform.ChangeTime(st)}
}

// stampAt returns the stamp of the file at path. After an error it is one that no file has.
func stampAt(path string) stamp {
	st, err := os.Stat(path)
	if err != nil {
		return stamp{}
	}
	return stampOf(st)
}

// beginCheck returns the record of a check that begins now.
func (u *update) beginCheck(h *held) (*check, error) {
	c := &check{
		Began: platform.CurrentMoment(), Revision: h.Head.Revision, Sum: h.HeadSum, File: stampAt(u.path),
	}
	if h.Checked != nil && ageOf(h.Checked.FromDisk) < diskEvery {
		c.FromDisk = h.Checked.FromDisk
		return c, nil
	}
	f, err := os.Open(u.path)
	if err != nil {
		return nil, err
	}
	c.FromDisk = c.Began
	return c, errors.Join(dropCache(f), f.Close())
}

// dropCache asks the kernel to remove f from the page cache. Pages that are in use stay.
func dropCache(f *os.File) error {
	return errors.Join(f.Sync(), platform.DropCache(f, 0, 0))
}

// checkIfDue reads the whole file if there is a new proof, or if the last check is old or no longer counts.
// Only an intact file can diverge.
func (u *update) checkIfDue(ctx context.Context, m *object.Manifest) error {
	h, p := u.Held, u.Held.Head.Proof
	compare := p != nil && !h.Compared
	if !compare && h.Checked.age() < checkEvery {
		return nil
	}
	c, err := u.beginCheck(h)
	if err != nil {
		return err
	}
	var hash uint32
	err = dbfile.Read(u.path, func(f *dbfile.File) (err error) {
		if !compare {
			return h.checkFile(ctx, f, m)
		}
		s := recordSum{last: h.Head.Revision}
		if hash, err = f.CheckAndHash(ctx, p.Revision, p.CompactRevision, s.addRecord); err != nil {
			return err
		}
		return h.compareSums(f, m, s.sum)
	})
	switch {
	case errors.Is(err, dbfile.ErrDamaged):
		h.Checked = nil // the file stays if it was fetched in this update
		return fmt.Errorf("%w: %w", errLost, err)
	case err != nil:
		return err
	case compare && hash != p.Hash:
		u.Status.Divergence = &Divergence{
			Revision: p.Revision, CompactRevision: p.CompactRevision, Hash: hash, MemberHash: p.Hash,
			MemberID: p.MemberID,
		}
		return nil
	case compare:
		h.Compared = true
		u.setProven(p.Revision, p.Time)
	}
	err = dbfile.Read(u.path, func(f *dbfile.File) error {
		return timeline.CheckSuccession(ctx, f, h.Head.Snapshot, h.Head.Revision)
	})
	if err != nil {
		h.Checked = nil // so a restore reads the whole file, and finds the same
		return err
	}
	h.Checked, c.Proof = c, p
	return nil
}

// checkFile returns dbfile.ErrDamaged unless the file has the checksums, up to the head. It reads all of it.
func (h *held) checkFile(ctx context.Context, f *dbfile.File, m *object.Manifest) error {
	sum, err := sumAll(ctx, f, h.Head.Revision)
	if err != nil {
		return err
	}
	return h.compareSums(f, m, sum)
}

// checkTail is checkFile without the records that h.Checked covers.
func (h *held) checkTail(ctx context.Context, f *dbfile.File, m *object.Manifest) error {
	sum, err := sumTail(ctx, f, h.Checked.Revision+1, h.Head.Revision)
	if err != nil {
		return err
	}
	return h.compareSums(f, m, h.Checked.Sum+sum)
}

// compareSums compares the sum of the records, and all that the file holds beside them.
func (h *held) compareSums(f *dbfile.File, m *object.Manifest, sum uint64) error {
	rev, compact, err := f.Revisions()
	if err != nil {
		return err
	}
	others, err := f.Digest()
	if err == nil && (sum != h.HeadSum || others != h.Others || rev < h.Head.Revision ||
		compact != m.Database.CompactRevision) {
		return fmt.Errorf("%w: checksum mismatch", dbfile.ErrDamaged)
	}
	return err
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A recordSum adds the CRCs of records. Unlike HashKV, it covers every record and can be extended.
type recordSum struct {
	last revision.Revision // later records do not count
	sum  uint64
	key  []byte
}

func (s *recordSum) addRecord(r revision.Record) {
	if r.Revision > s.last {
		return
	}
	s.key = r.AppendKey(s.key[:0])
	s.sum += uint64(crc32.Update(crc32.Checksum(s.key, castagnoli), castagnoli, r.Value))
}

// sumAll checks the file's structure, and returns the sum of the records up to the revision last.
func sumAll(ctx context.Context, f *dbfile.File, last revision.Revision) (uint64, error) {
	s := recordSum{last: last}
	err := f.CheckRecords(ctx, s.addRecord)
	return s.sum, err
}

// sumTail returns the sum of the records of the revisions from to last. It reads from the end of the file.
func sumTail(ctx context.Context, f *dbfile.File, from, last revision.Revision) (uint64, error) {
	s := recordSum{last: last}
	err := f.Records(ctx, from, last, true, func(r revision.Record) (bool, error) {
		s.addRecord(r)
		return true, nil
	})
	return s.sum, err
}
