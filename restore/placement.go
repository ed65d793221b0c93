package restore

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
)

// A placement puts the directories of one restore in place: the data directory, and the write-ahead log if it
// is separate.
//
// A crash at any point leaves the data directory unchanged or complete. A separate log is renamed first, and
// a journal in the working directory lets the next run move it back.
type placement struct {
	data *place
	wal  *place
	// nestedWAL is the path of a log inside the data directory, relative to that. One rename places both.
	nestedWAL string
	step      func(string)
	sync      func(*place) error // makes the last rename durable
}

func newPlacement(id, dataDir, walDir string) (*placement, error) {
	data, err := newPlace(dataDir, id, "data")
	if err != nil {
		return nil, err
	}
	pl := &placement{data: &data, step: func(string) {}, sync: (*place).syncMove}
	if walDir == "" {
		return pl, nil
	}
	asked, err := filepath.Abs(walDir)
	if err != nil {
		return nil, err
	}
	if pl.nestedWAL = cmp.Or(disk.Below(data.asked, asked), disk.Below(data.final, asked)); pl.nestedWAL != "" {
		return pl, pl.checkNested(walDir)
	}
	wal, err := newPlace(walDir, id, "wal")
	if err != nil {
		return nil, err
	}
	if within(wal.final, data.final) || within(data.final, wal.final) { // through links
		return nil, nested(dataDir, walDir)
	}
	pl.wal = &wal
	return pl, nil
}

func nested(dataDir, walDir string) error {
	return fail.New(fail.Usage, fmt.Errorf("the WAL directory %s overlaps the data in %s", walDir, dataDir),
		"set --wal-dir to a directory of its own, such as "+filepath.Join(dataDir, "member/wal"))
}

// checkNested refuses a log that would replace the database, or that one rename cannot place with it.
func (pl *placement) checkNested(walDir string) error {
	const database = "member/snap"
	switch {
	case within(database, pl.nestedWAL), within(pl.nestedWAL, database):
		return nested(pl.data.asked, walDir)
	case pl.data.inside && !within(pl.nestedWAL, "member"):
		return fail.Refused(
			fmt.Errorf("%s is a mount point, so one rename cannot place both the data and the WAL %s",
				pl.data.asked, walDir), hint.F("this handles it: {steward restore plan}"))
	}
	return nil
}

func within(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

func (pl *placement) places() []*place {
	if pl.wal == nil {
		return []*place{pl.data}
	}
	return []*place{pl.data, pl.wal}
}

// open opens the parents of both places.
func (pl *placement) open() error {
	for _, p := range pl.places() {
		if err := p.open(); err != nil {
			return errors.Join(err, pl.close())
		}
	}
	return nil
}

func (pl *placement) close() (err error) {
	for _, p := range pl.places() {
		err = errors.Join(err, p.close())
	}
	return err
}

// walBuilt returns where the write-ahead log is built; "" for etcd's default place.
func (pl *placement) walBuilt() string {
	if pl.nestedWAL != "" {
		return filepath.Join(pl.data.built(), pl.nestedWAL)
	}
	if pl.wal == nil {
		return ""
	}
	return pl.wal.built()
}

// leftovers has the working directories that interrupted restores to either place left.
type leftovers struct{ data, wal []*scratch }

// findLeftovers opens them. Both places must be open.
func (pl *placement) findLeftovers() (old leftovers, err error) {
	if old.data, err = pl.data.findLeftovers(); err != nil || pl.wal == nil {
		return old, err
	}
	if old.wal, err = pl.wal.findLeftovers(); err != nil {
		closeAll(old.data)
	}
	return old, err
}

// fullNames returns the paths of the working directories, for people.
func (old leftovers) fullNames() (all []string) {
	for _, s := range slices.Concat(old.data, old.wal) {
		all = append(all, s.fullName())
	}
	return all
}

func (old leftovers) close() { closeAll(slices.Concat(old.data, old.wal)) }

// A placedLog is a write-ahead log that an interrupted restore has renamed, and where it was built.
type placedLog struct {
	id    fileID
	built *scratch
}

// placedLogs returns the logs that are in place without their data directory.
func (pl *placement) placedLogs(old leftovers) (all []placedLog) {
	for _, s := range old.data {
		j, ok := s.readJournal()
		if !ok || j.Log == nil || pl.wal == nil || pl.data.finished(s) {
			continue
		}
		i := slices.IndexFunc(old.wal, func(w *scratch) bool { return w.id == s.id })
		if i >= 0 && pl.wal.placedLog(*j.Log) != "" {
			all = append(all, placedLog{*j.Log, old.wal[i]})
		}
	}
	return all
}

// removeLeftovers reverts the first of two renames of an interrupted restore, and removes the working
// directories that interrupted restores left. Everything in them is in the backup, too.
func (pl *placement) removeLeftovers() error {
	old, err := pl.findLeftovers()
	if err != nil {
		return err
	}
	for _, log := range pl.placedLogs(old) {
		if err := pl.wal.takeBackLog(log.id, log.built); err != nil {
			old.close()
			return err
		}
	}
	// the data directory's come last: they have the journals
	for _, s := range slices.Concat(old.wal, old.data) {
		err = errors.Join(err, s.erase(), s.dir.Close())
	}
	if err != nil {
		return fmt.Errorf("clean up after an interrupted restore: %w", err)
	}
	return nil
}

// makeWorkDirs creates the working directories and locks them.
func (pl *placement) makeWorkDirs() error {
	for _, p := range pl.places() {
		if err := p.makeWorkDir(); err != nil {
			return err
		}
	}
	return os.Mkdir(pl.data.built(), 0o700)
}

// finishMoves renames everything to its final name.
func (pl *placement) finishMoves() (err error) {
	var j journal
	var log move
	if pl.wal != nil {
		if log, err = pl.wal.finalMove(); err != nil {
			return err
		}
		id, err := identify(log.from)
		if err != nil {
			return err
		}
		j.Log = &id
	}
	if err := j.write(pl.data.dir); err != nil {
		return err
	}
	pl.step("journal written")
	if err := pl.finishLog(log); err != nil {
		return err
	}
	data, err := pl.data.finalMove()
	if err == nil {
		err = data.rename()
	}
	if err != nil {
		err = fmt.Errorf("place the data directory: %w", err)
		if pl.wal != nil {
			err = errors.Join(err, log.revert())
		}
		return err
	}
	pl.step("data directory renamed")
	// From here on the data directory is in place and needs its log, so nothing is reverted.
	if err := pl.sync(pl.data); err != nil {
		return fail.Hint(
			fmt.Errorf("%s is complete and in place, but its name may not be durable: sync: %w",
				pl.data.final, err),
			"look for disk errors (dmesg); move the directory away (mv), and restore to a healthy disk")
	}
	pl.step("data directory placed")
	return nil
}

// finishLog renames a separate log. If the rename cannot be made durable, it is reverted.
func (pl *placement) finishLog(log move) error {
	if pl.wal == nil {
		return nil
	}
	err := log.rename()
	if err != nil {
		return fmt.Errorf("place the write-ahead log: %w", err)
	}
	pl.step("log renamed")
	if err := pl.sync(pl.wal); err != nil {
		return errors.Join(fmt.Errorf("place the write-ahead log: %w", err), log.revert())
	}
	pl.step("log placed")
	return nil
}

// removeWorkDirs removes the working directories, after success and failure, and releases the locks.
func (pl *placement) removeWorkDirs() (err error) {
	for _, p := range pl.places() {
		err = errors.Join(err, p.removeWorkDir())
	}
	return err
}

// explainPaths replaces the paths of open directories in an error with the names that people know.
func (pl *placement) explainPaths(err error) error {
	for _, p := range pl.places() {
		for _, d := range []*rootdir.Dir{p.around, p.dir} {
			if d != nil {
				err = d.Explain(err)
			}
		}
	}
	return err
}
