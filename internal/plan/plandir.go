package plan

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
)

// The files of a plan on one machine.
const (
	codeLeaf = "code"
	seenLeaf = "seen"    // the highest sequence number of a state that this machine has read or written
	rankLeaf = "rank"    // 1 for the first plan that this machine has joined, and so on
	maxSmall = 1 << 10   // bytes of each
	fileMode = 0o600     // of every file
	seenForm = "%020d\n" // of one length, so that it is overwritten in one piece
)

// ErrNoCode is returned where the plan's code is needed and this machine does not have it.
var ErrNoCode = errors.New("this machine does not have the plan's code")

// A planDir is the directory of one plan on this machine. Only its own user can change it.
type planDir string

// openPlanDir opens the directory of a plan below dir.
func openPlanDir(dir, id string) (planDir, error) {
	if dir == "" {
		return "", os.ErrNotExist
	}
	real, err := rootdir.OpenState(filepath.Join(dir, id))
	if errors.Is(err, fs.ErrPermission) {
		err = fail.Hint(err, asRoot)
	}
	return planDir(real), refuseOwner(err)
}

const asRoot = "run it as root, or choose another directory with --state-dir"

// makePlanDir creates the directory of a plan below dir, if needed, and opens it.
func makePlanDir(dir, id string) (planDir, error) {
	real, err := rootdir.MakeState(filepath.Join(dir, id))
	if err != nil {
		err = refuseOwner(fmt.Errorf("create the directory for journals: %w", err))
		return "", fail.Hint(err, fail.AdviceOf(err).Or(hint.Plain(asRoot)))
	}
	above := filepath.Dir(real)
	return planDir(real), errors.Join(atomicfile.SyncDir(above), atomicfile.SyncDir(filepath.Dir(above)))
}

// refuseOwner turns the error about a directory that other users can change into a refusal.
func refuseOwner(err error) error {
	var owner *rootdir.OwnerError
	if !errors.As(err, &owner) {
		return err
	}
	return fail.Refused(fmt.Errorf("journals are not trusted there: %w", err),
		hint.F("choose a directory that only root can change, with --state-dir; see who owns this one: {ls -ld %s}", owner.Path))
}

func (d planDir) filePath(leaf string) string { return filepath.Join(string(d), leaf) }

// openFile opens or creates a regular file and follows no link.
func (d planDir) openFile(leaf string, flag int) (*os.File, error) {
	f, err := os.OpenFile(d.filePath(leaf), flag|os.O_CREATE|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, fileMode)
	if errors.Is(err, syscall.ELOOP) {
		err = &fs.PathError{Op: "open", Path: d.filePath(leaf), Err: rootdir.ErrNotRegular}
	}
	if err != nil {
		return nil, err
	}
	if err := rootdir.Regular(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// readCode returns the plan's code, or [ErrNoCode].
func (d planDir) readCode() (Code, error) {
	text, err := rootdir.ReadFile(d.filePath(codeLeaf), maxSmall)
	if errors.Is(err, fs.ErrNotExist) {
		return Code{}, ErrNoCode
	}
	if err != nil {
		return Code{}, fmt.Errorf("read the plan's code: %w", err)
	}
	return ParseCode(string(text))
}

// keepPlan keeps a plan and its code.
func (d planDir) keepPlan(p *Plan, c Code) error {
	if err := d.comparePlan(p); err != nil {
		return err
	}
	return hintLostWrites(atomicfile.WriteChecked(d.filePath(codeLeaf), []byte(c.Reveal()+"\n"), fileMode))
}

// assignRank ranks a plan above all others of this machine, unless it has a rank. The plan must be in
// progress. Plans cannot be ordered by their times, which come from the clocks of different machines.
func assignRank(dir, id string) error {
	d, err := openPlanDir(dir, id)
	if err != nil || d.readRank() > 0 {
		return err
	}
	parent := filepath.Dir(string(d))
	names, err := rootdir.Names(parent)
	if err != nil {
		return fmt.Errorf("list this machine's plans: %w", err)
	}
	var highest uint64
	for _, name := range names {
		highest = max(highest, planDir(filepath.Join(parent, name)).readRank())
	}
	return atomicfile.Write(d.filePath(rankLeaf), fmt.Appendln(nil, highest+1), fileMode)
}

// readRank returns 0 if there is no readable rank, as for a plan that was never opened.
func (d planDir) readRank() uint64 {
	text, _ := rootdir.ReadFile(d.filePath(rankLeaf), maxSmall)
	if n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 32); err == nil {
		return n
	}
	return 0
}

// comparePlan keeps the plan. If there is one already, it must be the same to the byte.
func (d planDir) comparePlan(p *Plan) error {
	doc, err := p.Encode()
	if err != nil {
		return err
	}
	have, err := rootdir.ReadFile(d.filePath(planLeaf), maxPlan)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return atomicfile.Write(d.filePath(planLeaf), doc, fileMode)
	case err != nil:
		return fmt.Errorf("read this machine's copy of the plan: %w", err)
	case !bytes.Equal(have, doc):
		return fail.Refused(fmt.Errorf("%w: %s has another one of the same name", errTampered,
			d.filePath(planLeaf)), "nothing was done; find out who changed it, there or in the store")
	}
	return nil
}

// readSeen returns the highest sequence number that this machine has seen; 0 if none.
func (d planDir) readSeen() (uint64, error) {
	f, err := rootdir.Open(d.filePath(seenLeaf))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer unlockFile(f)
	return lockSeen(f, syscall.LOCK_SH)
}

// lockSeen locks the file until it is closed, and reads the number in it.
func lockSeen(f *os.File, lock int) (uint64, error) {
	if err := syscall.Flock(int(f.Fd()), lock); err != nil {
		return 0, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	text, err := rootdir.ReadAll(f, maxSmall)
	if err != nil {
		return 0, err
	}
	if len(text) == 0 { // created before a crash, and not written
		return 0, nil
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return 0, fail.Refused(fmt.Errorf("%s is damaged: %w", f.Name(), err),
			"rename it; from then on an older state in the store is not recognized")
	}
	return n, nil
}

// raiseSeen raises the number to n, durably. Other processes of this machine may do the same meanwhile.
func (d planDir) raiseSeen(n uint64) error {
	if have, err := d.readSeen(); err != nil || have >= n {
		return err
	}
	f, err := d.openFile(seenLeaf, os.O_RDWR)
	if err != nil {
		return err
	}
	defer unlockFile(f)
	have, err := lockSeen(f, syscall.LOCK_EX)
	if err != nil || have >= n {
		return err
	}
	if _, err := f.WriteAt(fmt.Appendf(nil, seenForm, n), 0); err != nil {
		return err
	}
	return f.Sync()
}
