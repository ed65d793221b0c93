package plan

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

const (
	maxLine    = 64 << 10
	maxJournal = 16 << 20
	sumDigits  = 16
	// claimedLine makes the lines before it void: another machine may have executed the party meanwhile.
	claimedLine = Mark("claimed")
)

var errBusy = errors.New("another process on this machine is executing it")

type journalLine struct {
	Seq    int             `json:"seq"`
	At     time.Time       `json:"at"`
	Plan   string          `json:"plan"`
	Party  string          `json:"party"`
	What   Mark            `json:"what"`
	Step   string          `json:"step,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`
	Error  string          `json:"error,omitempty"`
	// Offline means that the board was not told.
	Offline bool `json:"offline,omitempty"`
}

// A journal has what a party of a plan has done on this machine. While it is open, no other process can open
// it. It is a file of lines: 16 digits of a SHA-256, a space, JSON. It only grows, and what was appended is
// on disk. A crash can tear only the last line, which is dropped: nothing relied on it. Damage elsewhere is
// an error.
type journal struct {
	f           *os.File
	plan, party string
	seq         int
	size        int64
	marks       map[string]Mark
	results     map[string]json.RawMessage // of steps that were done here, also while they are undone
	offline     map[string]bool            // steps of which the board may know less
	broken      error                      // an append failed in the middle: nothing may follow
}

// openJournal opens or creates the journal of a party. It is refused with [errBusy] while another process has
// it open.
func openJournal(dir planDir, plan, party string) (_ *journal, err error) {
	f, err := dir.openFile("journal-"+party+".log", os.O_RDWR|os.O_APPEND)
	if err != nil {
		return nil, fail.Refused(fmt.Errorf("open the journal of plan %s: %w", plan, err),
			hint.F("see what it is: {ls -l %s}", dir))
	}
	defer func() {
		if err != nil {
			unlockFile(f) // which does nothing if another process has the lock
		}
	}()
	if err := lockFile(f); errors.Is(err, errBusy) {
		return nil, fail.Refused(fmt.Errorf("party %s of plan %s: %w", party, plan, errBusy),
			hint.F("watch it: {steward plan status %s --watch}", plan))
	} else if err != nil {
		return nil, err
	}
	j := &journal{
		f: f, plan: plan, party: party, marks: map[string]Mark{}, results: map[string]json.RawMessage{},
		offline: map[string]bool{},
	}
	if err := j.load(); err != nil {
		return nil, fail.Refused(fmt.Errorf("read %s: %w", f.Name(), err),
			"rename it, then run the same command again: it resumes from the state in the store")
	}
	return j, atomicfile.SyncDir(string(dir))
}

// lockFile keeps other processes on this machine out until unlockFile, or the end of this one.
func lockFile(f *os.File) error {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	switch {
	case errors.Is(err, syscall.EWOULDBLOCK):
		return errBusy
	case err != nil:
		return fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return nil
}

// unlockFile unlocks and closes the file. Closing it is not enough while another goroutine starts a program:
// until the program is executed, it has the file too.
func unlockFile(f *os.File) {
	_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN)
	_ = f.Close()
}

// load reads the file and drops a torn end.
func (j *journal) load() error {
	raw, err := io.ReadAll(io.LimitReader(j.f, maxJournal+1))
	if err != nil {
		return err
	}
	lines, good, err := parseJournal(raw)
	if err != nil {
		return err
	}
	for _, l := range lines {
		if l.Plan != j.plan || l.Party != j.party {
			return fmt.Errorf("line %d belongs to party %s of plan %s", l.Seq, l.Party, l.Plan)
		}
		j.applyLine(l)
	}
	j.size = int64(good)
	if good == len(raw) {
		return nil
	}
	return errors.Join(j.f.Truncate(j.size), j.f.Sync())
}

// parseJournal returns the lines and their length in bytes. Bytes after the last newline, and a last line
// with a wrong checksum, are a torn end.
func parseJournal(raw []byte) (lines []journalLine, good int, err error) {
	if len(raw) > maxJournal {
		return nil, 0, fmt.Errorf("more than %d bytes", maxJournal)
	}
	for good < len(raw) {
		end := bytes.IndexByte(raw[good:], '\n')
		if end < 0 {
			return lines, good, nil
		}
		l, err := parseLine(raw[good : good+end])
		if err == nil && l.Seq != len(lines)+1 {
			err = fmt.Errorf("its number is %d", l.Seq)
		}
		next := good + end + 1
		if err != nil && next == len(raw) {
			return lines, good, nil
		}
		if err != nil {
			return lines, good, fmt.Errorf("line %d is damaged: %w", len(lines)+1, err)
		}
		lines, good = append(lines, l), next
	}
	return lines, good, nil
}

func parseLine(raw []byte) (journalLine, error) {
	var l journalLine
	if len(raw) > maxLine || len(raw) < sumDigits+1 || raw[sumDigits] != ' ' {
		return l, errors.New("not a line of a journal")
	}
	if body := raw[sumDigits+1:]; lineSum(body) != string(raw[:sumDigits]) {
		return l, errors.New("its checksum does not match")
	}
	return l, strictly(raw[sumDigits+1:], &l)
}

func lineSum(body []byte) string {
	sum := sha256.Sum256(body)
	return hex.EncodeToString(sum[:])[:sumDigits]
}

func (j *journal) applyLine(l journalLine) {
	j.seq = l.Seq
	if l.What == claimedLine {
		clear(j.marks)
		clear(j.results)
		clear(j.offline)
		return
	}
	j.marks[l.Step] = l.What
	if l.Offline {
		j.offline[l.Step] = true
	}
	if l.What == DoneOK {
		j.results[l.Step] = l.Result
	}
}

// appendLine writes one line and returns when it has been read back from the disk.
func (j *journal) appendLine(l journalLine) error {
	if j.broken != nil {
		return j.broken
	}
	l.Seq, l.At, l.Plan, l.Party = j.seq+1, clock(time.Now).now(), j.plan, j.party
	body, err := json.Marshal(l)
	if err != nil {
		return fmt.Errorf("journal of plan %s: %w", j.plan, err)
	}
	line := append([]byte(lineSum(body)+" "), append(body, '\n')...)
	if len(line) > maxLine || j.size+int64(len(line)) > maxJournal {
		return fmt.Errorf("journal of plan %s: no room for a line of %d bytes", j.plan, len(line))
	}
	if _, err = j.f.Write(line); err == nil {
		err = j.f.Sync()
	}
	if err == nil {
		err = atomicfile.ReadBack(j.f, j.size, line)
	}
	if errors.Is(err, atomicfile.ErrLostWrites) {
		// The disk's old content is in the line's place now, and could be taken for damage.
		_ = j.f.Truncate(j.size)
		err = fmt.Errorf("write %s: %w", j.f.Name(), err)
	}
	if err != nil {
		j.broken = hintLostWrites(fmt.Errorf("journal of plan %s: %w", j.plan, err))
		return j.broken
	}
	j.size += int64(len(line))
	j.applyLine(l)
	return nil
}

func (j *journal) markOf(step string) Mark { return j.marks[step] }

// resultOf returns the result of a step that was done on this machine; nil if it had none or was not done
// here.
func (j *journal) resultOf(step string) json.RawMessage { return j.results[step] }

func (j *journal) close() { unlockFile(j.f) }
