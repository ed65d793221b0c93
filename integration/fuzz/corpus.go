package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The whole corpus stays in Go's cache, from which the next run continues. The tree gets a part of it.
const (
	keptMax     = 16
	keptSizeMax = 4 << 10
)

// keepInputs fills the target's directory below testdata/fuzz, whose inputs every `go test` runs.
func (t target) keepInputs(ctx context.Context) error {
	cache, err := t.cacheDir(ctx)
	if err != nil {
		return err
	}
	return fillCorpus(filepath.Join(t.dir, "testdata", "fuzz", t.name), filepath.Join(cache, t.name))
}

// fillCorpus copies the inputs that were found last, since those reach furthest into the code. It removes
// nothing: an input that is there may be a regression.
func fillCorpus(kept, found string) error {
	entries, err := os.ReadDir(found)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // no input reached new code
	} else if err != nil {
		return err
	}
	var inputs []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Size() <= keptSizeMax {
			inputs = append(inputs, info)
		}
	}
	slices.SortFunc(inputs, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, input := range inputs {
		if have, _ := os.ReadDir(kept); len(have) >= keptMax {
			break
		}
		text, err := os.ReadFile(filepath.Join(found, input.Name()))
		// Some targets start from a key that they generate. It is worthless, but would alarm secret scanners.
		if err == nil && !strings.Contains(string(text), "PRIVATE KEY") {
			err = errors.Join(os.MkdirAll(kept, 0o755),
				os.WriteFile(filepath.Join(kept, input.Name()), text, 0o644))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
