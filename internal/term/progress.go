package term

import (
	"bytes"
	"context"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jedib0t/go-pretty/v6/progress"
	"github.com/jedib0t/go-pretty/v6/text"
)

// A Progress shows the current step of some work. It must be safe for concurrent use.
type Progress interface {
	// Step counts things. A total of 0 is unknown.
	Step(name string, done, total int)
}

type progressKey struct{}

// WithProgress returns a context whose work reports to a display.
func WithProgress(ctx context.Context, d Progress) context.Context {
	return context.WithValue(ctx, progressKey{}, d)
}

// ProgressOf returns the display of a context, or one that shows nothing.
func ProgressOf(ctx context.Context) Progress {
	if d, found := ctx.Value(progressKey{}).(Progress); found {
		return d
	}
	return noProgress{}
}

type noProgress struct{}

func (noProgress) Step(string, int, int) {}

// maxBars bounds how many stages are drawn; further ones are not shown.
const maxBars = 16

// barsDelay is how long work takes before it is worth a bar.
const barsDelay = time.Second

// Bars draws one progress bar for each stage of some work, from the first Update until Close. Work that ends
// at once leaves no lines. A nil Bars draws nothing.
type Bars struct {
	out        io.Writer
	delay      time.Duration
	timer      *time.Timer // begins the drawing
	mu         sync.Mutex
	w          progress.Writer // nil while nothing is drawn
	stages     map[string]*progress.Tracker
	step       *progress.Tracker
	rounds     int  // finished rounds of Step
	hasCounted bool // in the current round
	done       chan struct{}
	inLine     atomic.Bool // the cursor is within a line of output, which a bar would overwrite
}

// NewBars returns bars for w; nil unless that is a terminal. Close must be called before anything else is
// written to it.
func NewBars(w io.Writer) *Bars {
	if !IsTerminal(w) || os.Getenv("TERM") == "dumb" { // such a terminal cannot redraw a line
		return nil
	}
	return &Bars{out: w, delay: barsDelay}
}

// A frameWriter begins each frame on an empty line, into which a terminal may have echoed Ctrl-C.
type frameWriter struct{ io.Writer }

func (w frameWriter) Write(frame []byte) (int, error) {
	_, err := io.WriteString(w.Writer, "\r"+text.EraseLine.Sprint()+string(frame))
	return len(frame), err
}

func (b *Bars) begin() {
	pw := progress.NewWriter()
	pw.SetOutputWriter(frameWriter{b.out})
	pw.SetAutoStop(false)
	pw.SetTrackerLength(24)
	pw.SetMessageLength(12)
	pw.SetUpdateFrequency(200 * time.Millisecond)
	style := progress.StyleBlocks
	style.Options.PercentFormat = "%3.0f%%"
	style.Options.Separator = " "
	style.Options.DoneString = "done"
	style.Options.ErrorString = "stopped"
	style.Options.TimeInProgressPrecision = time.Second
	style.Options.TimeDonePrecision = 100 * time.Millisecond
	style.Options.SpeedPrecision = time.Second
	style.Options.SpeedSuffix = "/s"
	style.Visibility.TrackerOverall = false
	style.Visibility.Speed = true
	style.Visibility.ETA = true
	pw.SetStyle(style)
	done := make(chan struct{})
	b.w, b.stages, b.done = pw, map[string]*progress.Tracker{}, done
	b.timer = time.AfterFunc(b.delay, func() {
		pw.Render()
		close(done)
	})
}

// Update sets how many bytes of a stage are done. A total of 0 or less is unknown. It is cheap, and safe for
// concurrent use.
func (b *Bars) Update(stage string, done, total int64) { b.update(stage, done, total, Bytes) }

// UpdateCount is Update for a number of things.
func (b *Bars) UpdateCount(stage string, done, total int) {
	b.update(stage, int64(done), int64(total), Count)
}

// Step is UpdateCount for work that can repeat, and leaves no line. Its bar stays until other work begins, so
// that a pause in between does not look like a hang. A step begins again when done is 0.
func (b *Bars) Step(name string, done, total int) {
	if b == nil || b.inLine.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.w == nil {
		b.begin()
	}
	if done == 0 && b.hasCounted {
		b.rounds++
	}
	b.hasCounted = done > 0
	if b.rounds > 0 { // without a number, a bar that begins again looks like an endless loop
		name += " " + Count(int64(b.rounds+1))
	}
	if b.step == nil || b.step.Message != name || done == 0 {
		b.endStep()
		b.step = &progress.Tracker{
			Message: name, Units: progress.Units{Formatter: Count},
			AutoStopDisabled: true, RemoveOnCompletion: true,
		}
		b.w.AppendTracker(b.step)
	}
	b.step.UpdateTotal(int64(total))
	b.step.SetValue(int64(done))
}

func (b *Bars) endStep() {
	if b.step != nil {
		b.step.MarkAsDone()
	}
	b.step = nil
}

func (b *Bars) update(stage string, done, total int64, unit func(int64) string) {
	if b == nil || b.inLine.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.w == nil {
		b.begin()
	}
	b.endStep()
	t := b.stages[stage]
	if t == nil {
		if len(b.stages) == maxBars {
			return
		}
		t = &progress.Tracker{
			Message: stage, Total: max(total, 0), Units: progress.Units{Formatter: unit},
			AutoStopDisabled: true,
		}
		b.stages[stage] = t
		b.w.AppendTracker(t)
	}
	if total > 0 && total != t.Total {
		t.UpdateTotal(total)
	}
	t.SetValue(done)
	if total > 0 && done >= total {
		t.MarkAsDone()
	}
}

// Close stops drawing and returns once the last line is written. Unless ok, unfinished stages are shown as
// stopped. The next Update begins again.
func (b *Bars) Close(ok bool) { b.finish(ok) }

// finish returns how many lines the bars have left on the screen.
func (b *Bars) finish(ok bool) (drawn int) {
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	defer func() { b.w, b.stages = nil, nil }()
	b.endStep()
	if b.w == nil || b.delay > 0 && b.timer.Stop() {
		return 0
	}
	for _, t := range b.stages {
		switch {
		case t.IsDone():
		case ok:
			t.MarkAsDone()
		default:
			t.MarkAsErrored()
		}
	}
	// A Stop before Render has begun is lost, so it is repeated.
	for ended := false; !ended; {
		b.w.Stop()
		select {
		case <-b.done:
			ended = true
		case <-time.After(5 * time.Millisecond):
		}
	}
	return len(b.stages)
}

// Erase is Close for work that has succeeded, and removes its bars from the screen.
func (b *Bars) Erase() {
	if drawn := b.finish(true); drawn > 0 {
		_, _ = io.WriteString(b.out, strings.Repeat(text.CursorUp.Sprint()+text.EraseLine.Sprint(), drawn))
	}
}

// Beside returns a writer that erases the bars before each write to w, which may reach the same terminal.
func (b *Bars) Beside(w io.Writer) io.Writer {
	if f, isFile := w.(*os.File); isFile {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return w
		}
	}
	if b == nil {
		return w
	}
	return erasingWriter{b, w, IsTerminal(w)}
}

type erasingWriter struct {
	bars       *Bars
	out        io.Writer
	isTerminal bool
}

func (w erasingWriter) Write(p []byte) (int, error) {
	w.bars.Erase()
	w.bars.inLine.Store(w.isTerminal && !bytes.HasSuffix(p, []byte("\n")))
	return w.out.Write(p)
}
