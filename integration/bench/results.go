package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/integration/lab"
)

// results has the latest result of each part, by its name. It is the content of dataFile.
type results map[string]result

// A result is one run of one part.
type result struct {
	Command string `json:"command"`          // repeats the run
	Commit  string `json:"commit,omitempty"` // of the program under test
	// PublishedIn is the commit that published a result whose own commit was not recorded.
	PublishedIn string `json:"published_in,omitempty"`
	Date        string `json:"date"`
	Hardware    string `json:"hardware"`
	// Note is what else is known about this run. It is written by hand, and the next run drops it.
	Note string `json:"note,omitempty"`
	Rows []row  `json:"figures"`
}

// A row is a figure as it is stored. The page shows neither its target nor its rounds.
type row struct {
	What     string `json:"what"`
	Column   string `json:"column,omitempty"`
	Target   string `json:"target,omitempty"`
	Measured string `json:"measured"`
	Missed   bool   `json:"missed,omitempty"`
	Rounds   string `json:"rounds,omitempty"`
}

func (f figure) row() row {
	r := row{What: f.what, Column: f.column, Measured: fmt.Sprintf(f.format, f.value), Rounds: f.detail}
	if f.target != "none" {
		r.Target, r.Missed = f.target, !f.ok
	}
	return r
}

// measure runs one part.
func (b *bench) measure(p part) result {
	args := "-only " + p.name
	flag.Visit(func(f *flag.Flag) {
		if f.Name != "only" {
			args += " -" + f.Name + " " + f.Value.String()
		}
	})
	r := result{
		Command: "make bench BENCH='" + args + "'", Commit: b.commit(),
		Date: time.Now().UTC().Format(time.DateOnly), Hardware: machine(),
	}
	b.figures = nil
	p.run()
	for _, f := range b.figures {
		r.Rows = append(r.Rows, f.row())
	}
	return r
}

func readResults(dir string) (all results, err error) {
	data, err := os.ReadFile(filepath.Join(dir, dataFile))
	if err != nil {
		return nil, err
	}
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&all); err != nil {
		return nil, fmt.Errorf("%s: %w", dataFile, err)
	}
	return all, nil
}

// keepResult replaces the result of one part, and leaves the others unchanged.
func keepResult(dir, name string, r result) error {
	all, err := readResults(dir)
	if err != nil {
		return err
	}
	all[name] = r
	data, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, dataFile), append(data, '\n'), 0o644)
}

// commit returns that of the build under test, which prints "etcd-steward VERSION (commit HASH, ...".
func (b *bench) commit() string {
	out, err := exec.CommandContext(b.Context(), filepath.Join(lab.Root(), "bin", "steward"), "version").Output()
	words := strings.Fields(string(out))
	if err != nil || len(words) < 4 {
		b.Fatalf("steward version: %q, %v", out, err)
	}
	if strings.HasSuffix(words[1], "-dirty") {
		return fmt.Sprintf("%.8s-dirty", words[3])
	}
	return fmt.Sprintf("%.8s", words[3])
}

func machine() string {
	var u unix.Utsname
	_ = unix.Uname(&u)
	var s unix.Sysinfo_t
	_ = unix.Sysinfo(&s)
	return fmt.Sprintf("%s, %d cores, %d GiB, Linux %s, %s", model(), runtime.NumCPU(),
		(s.Totalram*uint64(s.Unit)+1<<29)>>30, unix.ByteSliceToString(u.Release[:]), runtime.Version())
}

func model() string {
	info, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(info)) {
		if name, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(v)
		}
	}
	return runtime.GOARCH
}
