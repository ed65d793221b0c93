// Package live shows a page that changes, on a terminal's alternate screen. The page scrolls, and its items
// open to show their details. It is a package of its own so that stewardd does not link Bubble Tea.
package live

import (
	"context"
	"errors"
	"fmt"
	"io"

	tea "charm.land/bubbletea/v2"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

// A Frame is the page at one moment. Its text must be safe for a terminal, as that of a term.Page is.
type Frame struct {
	// Title stays in the first line.
	Title string
	// Text comes before the items. Lines that are too long are wrapped.
	Text  string
	Items []Item
}

// An Item is a part of a page that can be selected and opened.
type Item struct {
	// Key identifies the item in later frames, in which it stays selected and open.
	Key     string
	Summary string
	Details string
}

// ErrQuit is returned when the person pressed q.
var ErrQuit = errors.New("quit")

// Show takes over the terminal out while produce runs, and draws each frame that produce passes to draw. Keys
// are read from in if that is a terminal. Show returns after produce has, with the terminal restored. The
// error is ErrQuit after q, one with the code fail.Interrupted after Ctrl-C, and otherwise that of produce.
func Show(ctx context.Context, in io.Reader, out io.Writer,
	produce func(ctx context.Context, draw func(Frame)) error,
) error {
	if !term.IsTerminal(in) {
		in = nil
	}
	m := newModel(in != nil)
	// Signals belong to the caller, who cancels ctx. That ends produce, and then the program.
	program := tea.NewProgram(m, tea.WithInput(in), tea.WithOutput(out), tea.WithoutSignalHandler(),
		tea.WithFPS(20))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	produced := make(chan error, 1)
	go func() {
		produced <- produce(ctx, func(f Frame) { program.Send(f) })
		program.Quit()
	}()
	_, err := program.Run()
	cancel()
	result := <-produced
	switch {
	case err != nil:
		return fmt.Errorf("draw on the terminal: %w", err)
	case m.ended != nil:
		return m.ended
	}
	return result
}

// errInterrupted stands for SIGINT, which a terminal in raw mode does not send.
var errInterrupted = fail.New(fail.Interrupted, errors.New("interrupted"), "")
