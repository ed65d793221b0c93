package page

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"etcd-steward/internal/term"
)

var (
	//go:embed page.html
	markup string
	//go:embed page.css
	style string
	//go:embed page.js
	script string
)

// parsed is the template. A daemon whose page is never requested does not parse it.
var parsed = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("page").Funcs(template.FuncMap{
		"style":   func() template.CSS { return template.CSS(style) }, //nolint:gosec // embedded
		"script":  func() template.JS { return template.JS(script) },  //nolint:gosec // embedded
		"text":    cleanText,
		"lower":   strings.ToLower,
		"path":    func(s string) []string { return strings.SplitAfter(cleanText(s), "/") },
		"words":   func(s string) []string { return strings.Split(s, " ") },
		"since":   formatSince,
		"ago":     formatAgo,
		"age":     term.Age,
		"stamp":   formatStamp,
		"bytes":   term.Bytes,
		"count":   term.Count,
		"counted": term.Counted,
		"seconds": formatSeconds,
	}).Parse(strings.NewReplacer("\t", "").Replace(markup)))
})

// policy allows the embedded style and script, the inline icon, and requests for the page itself.
var policy = "default-src 'none'; style-src " + hashSource(style) + "; script-src " + hashSource(script) +
	"; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

func hashSource(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

// Render writes the page.
func Render(w io.Writer, m Model) error { return parsed().Execute(w, newView(m)) }

// Handler serves the page. It calls model once for every request.
func Handler(model func() Model) http.Handler {
	return serve(func(w io.Writer) error { return Render(w, model()) })
}

func serve(render func(io.Writer) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		var body bytes.Buffer
		if err := render(&body); err != nil {
			http.Error(w, "render the page: "+err.Error(), http.StatusInternalServerError)
			return
		}
		h := w.Header()
		h.Set("Content-Type", "text/html; charset=utf-8")
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-store")
		_, _ = w.Write(body.Bytes())
	})
}

// maxText limits the length of a text, in bytes.
const maxText = 600

// cleanText bounds a text, and replaces characters that are invisible or change the direction of writing.
func cleanText(s string) string {
	if len(s) > maxText {
		s = strings.ToValidUTF8(s[:maxText], "") + "…"
	}
	return term.Clean(s)
}

// maxAge bounds durations, so that a forged date cannot overflow one.
const maxAge = 100 * 365 * day

const day = 24 * time.Hour

func formatAgo(now, t time.Time) string {
	d := min(max(now.Sub(t), -maxAge), maxAge)
	if d <= -time.Second {
		return term.Age(d) // "in 2m"
	}
	return term.Age(d) + " ago"
}

func formatSince(now, t time.Time) string {
	if t.IsZero() {
		return "none"
	}
	return strings.TrimSuffix(formatAgo(now, t), " ago")
}

func formatStamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

func formatSeconds(s float64) string {
	if s >= 10 && s < 59.5 {
		return fmt.Sprintf("%.0fs", s)
	}
	return term.Seconds(min(max(s, 0), maxAge.Seconds()))
}
