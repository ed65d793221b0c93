package daemon

import (
	"context"
	"io"
	"log/slog"
	"os"
	"sync/atomic"
)

// logging is a slog handler whose level and format a reload can change.
type logging struct {
	settings   *logSettings
	text, json slog.Handler
}

type logSettings struct {
	level slog.LevelVar
	json  atomic.Bool
}

// newLogging returns a handler that writes to w. For systemd's journal, which adds the time itself, text
// lines have none (JOURNAL_STREAM, systemd.exec(5)).
func newLogging(w io.Writer) *logging {
	s := &logSettings{}
	text := &slog.HandlerOptions{Level: &s.level}
	if os.Getenv("JOURNAL_STREAM") != "" {
		text.ReplaceAttr = func(groups []string, a slog.Attr) slog.Attr {
			if len(groups) == 0 && a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}
	}
	return &logging{
		settings: s, text: slog.NewTextHandler(w, text),
		json: slog.NewJSONHandler(w, &slog.HandlerOptions{Level: &s.level}),
	}
}

// configure applies values of a checked config.
func (l *logging) configure(level, format string) {
	l.settings.json.Store(format == "json")
	var v slog.Level
	if err := v.UnmarshalText([]byte(level)); err != nil {
		panic("unreachable: a log level that was checked: " + err.Error())
	}
	l.settings.level.Set(v)
}

var _ slog.Handler = (*logging)(nil)

// Enabled reports whether records of a level are logged.
func (l *logging) Enabled(_ context.Context, v slog.Level) bool { return v >= l.settings.level.Level() }

// Handle writes one line in the current format.
func (l *logging) Handle(ctx context.Context, r slog.Record) error {
	if l.settings.json.Load() {
		return l.json.Handle(ctx, r)
	}
	return l.text.Handle(ctx, r)
}

// WithAttrs returns a handler with attributes.
func (l *logging) WithAttrs(as []slog.Attr) slog.Handler {
	return &logging{settings: l.settings, text: l.text.WithAttrs(as), json: l.json.WithAttrs(as)}
}

// WithGroup returns a handler with a group.
func (l *logging) WithGroup(name string) slog.Handler {
	return &logging{settings: l.settings, text: l.text.WithGroup(name), json: l.json.WithGroup(name)}
}
