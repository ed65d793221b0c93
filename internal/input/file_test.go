package input

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestLimit(t *testing.T) {
	for text, want := range map[string]error{"1234": nil, "12345": ErrTooLarge} {
		file, fifo := filepath.Join(t.TempDir(), "file"), filepath.Join(t.TempDir(), "fifo")
		r, w, err := os.Pipe()
		must(t, errors.Join(err, os.WriteFile(file, []byte(text), 0o600), syscall.Mkfifo(fifo, 0o600)))
		defer r.Close()
		w.WriteString(text)
		w.Close()
		go os.WriteFile(fifo, []byte(text), 0o600)
		pipe := fmt.Sprint("/dev/fd/", r.Fd())
		if err := Check(4, "", os.DevNull, file+".missing", pipe, fifo, file); !errors.Is(err, want) {
			t.Errorf("check of %q: %v", text, err)
		}
		for _, path := range []string{file, fifo, pipe, "-"} {
			got, err := ReadArgument(t.Context(), path, strings.NewReader(text), 4)
			if !errors.Is(err, want) || err == nil && string(got) != text {
				t.Errorf("%q from %s: %q, %v", text, path, got, err)
			}
		}
	}
}

func TestNoWriter(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	must(t, syscall.Mkfifo(fifo, 0o600))
	if _, err := ReadFile(fifo, 4); err == nil || !strings.Contains(err.Error(), "nothing was written") {
		t.Errorf("got %v", err)
	}
}

func TestSilentWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for timeout, want := range map[time.Duration]string{time.Second: "deadline", time.Hour: "within 2m"} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			r, w := io.Pipe()
			if _, err := ReadArgument(ctx, "-", r, 4); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %s", err, want)
			}
			cancel()
			w.Close()
		}
	})
}
