package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// A record is the last run of a test in a tier.
type record struct {
	Outcome outcome
	Inputs  inputs
	// Fingerprint is the hash of the program, the host and the inputs. Without one, the test runs again.
	Fingerprint string
}

// records keeps one file for each test, below bin/tests/records.
type records struct {
	mu      sync.Mutex
	files   fingerprinter
	host    string
	tracked string
}

func openRecords(ctx context.Context, root, wrapper string) *records {
	files := fingerprinter{root: root, contents: map[fileVersion]string{}}
	host := sha256.New()
	files.describeHost(host)
	files.describe(host, wrapper)
	return &records{files: files, host: hex.EncodeToString(host.Sum(nil)), tracked: trackedFiles(ctx)}
}

func (r *records) path(s *selection, test string) string {
	return filepath.Join(r.files.root, "bin", "tests", "records", s.tier.name, s.pkg.ImportPath, test+".json")
}

// load returns an empty record for one that is missing or damaged.
func (r *records) load(s *selection, test string) record {
	var last record
	text, _ := os.ReadFile(r.path(s, test))
	err := json.Unmarshal(text, &last)
	if err != nil {
		return record{}
	}
	return last
}

// isCurrent reports whether all that the recorded run has used is unchanged.
func (r *records) isCurrent(s *selection, last record) bool {
	now, _ := r.fingerprint(s, last.Inputs)
	return now == last.Fingerprint
}

// save records the tests of a job.
func (r *records) save(j job, res result) error {
	if res.err == nil && !j.tier.isRecorded() {
		return nil
	}
	var run record
	// Go writes the end of the log only if the process ends in order. After a failure, inputs may be missing.
	if res.err == nil && res.testLog != "" {
		run.Inputs = findInputs(r.files.root, j.pkg, res.testLog)
		fingerprint, changed := r.fingerprint(j.selection, run.Inputs)
		if changed.Before(res.started) { // otherwise the test may have seen another version
			run.Fingerprint = fingerprint
		}
	}
	outcomes := map[string]outcome{}
	for _, v := range verdictsOf(j, res) {
		for _, test := range v.tests {
			outcomes[test] = v.outcome
		}
	}
	for _, test := range j.tests {
		run.Outcome = outcomes[test]
		err := writeRecord(r.path(j.selection, test), run)
		if err != nil {
			return fmt.Errorf("record %s: %w", test, err)
		}
	}
	return nil
}

func writeRecord(path string, run record) error {
	text, err := json.MarshalIndent(run, "", "  ")
	if err != nil {
		return err
	}
	err = os.MkdirAll(filepath.Dir(path), 0o755)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}

// fingerprint also returns when one of the files was last changed.
func (r *records) fingerprint(s *selection, used inputs) (string, time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	hash := sha256.New()
	_, _ = fmt.Fprintln(hash, r.host, s.tier.env, s.tier.subtests, s.tier.timeout)
	changed := r.files.describe(hash, s.program)
	for _, name := range used.Files {
		changed = later(changed, r.files.describe(hash, filepath.Join(r.files.root, name)))
		if name == sources {
			_, _ = fmt.Fprintln(hash, r.tracked)
		}
	}
	for _, name := range used.Variables {
		value, set := os.LookupEnv(name)
		_, _ = fmt.Fprintf(hash, "%s=%q %t\n", name, value, set)
	}
	return hex.EncodeToString(hash.Sum(nil)), changed
}
