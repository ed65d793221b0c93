package main

import (
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// fronts are proxies and faults between a machine and its S3 server.
var fronts = map[string]func(arg string, next http.Handler) http.Handler{
	"archive": archiving, "retrieved": retrieved, "nokey": disablingKey, "encrypted": demandingKey,
	// A login page with this status.
	"portal": func(status string, _ http.Handler) http.Handler {
		header := http.Header{"Content-Type": {"text/html"}, "Server": {"portal/1"}}
		return answering(status, header, "<html>Please log in</html>\n")
	},
	"redirect": func(to string, _ http.Handler) http.Handler {
		return answering("302", http.Header{"Location": {to}}, "")
	},
	// nginx with client_max_body_size.
	"limit": func(bytes string, next http.Handler) http.Handler {
		most, _ := strconv.ParseInt(bytes, 10, 64)
		refuse := answering("413", http.Header{"Content-Type": {"text/html"}}, "<html>413</html>\n")
		return when(func(r *http.Request) bool { return r.ContentLength > most }, refuse, next)
	},
	// The difference between the clocks of the machine and the server.
	"clock": func(off string, next http.Handler) http.Handler {
		by, _ := time.ParseDuration(off)
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set("X-Amz-Date", time.Now().Add(by).UTC().Format("20060102T150405Z"))
			next.ServeHTTP(withoutDate{w}, r)
		})
	},
	// A lifecycle rule that has just removed the objects whose keys contain this text.
	"expired": func(part string, next http.Handler) http.Handler {
		return when(func(r *http.Request) bool {
			return r.Method == http.MethodGet && strings.Contains(r.URL.Path, part)
		}, refusing("404", "NoSuchKey"), next)
	},
	// Another writer that always writes these keys first.
	"rival": func(part string, next http.Handler) http.Handler {
		return when(func(r *http.Request) bool {
			return strings.Contains(r.URL.Path, part) && r.Header.Get("If-None-Match") != ""
		}, refusing("412", "PreconditionFailed"), next)
	},
}

// front VARIABLE KIND ARGUMENT: starts a proxy in front of the S3 server and sets VARIABLE to its URL, and
// VARIABLE_HOST to its address.
func cmdFront(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 || fronts[args[1]] == nil {
		ts.Fatalf("usage: front VARIABLE KIND ARGUMENT")
	}
	address := serve(ts, fronts[args[1]](args[2], passing(ts)))
	ts.Setenv(args[0], address)
	ts.Setenv(args[0]+"_HOST", strings.TrimPrefix(address, "http://"))
}

// answering returns the same response to every request.
func answering(status string, header http.Header, body string) http.Handler {
	code, _ := strconv.Atoi(status)
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for name, values := range header {
			w.Header()[name] = slices.Clone(values)
		}
		w.WriteHeader(code)
		_, _ = io.WriteString(w, body)
	})
}

// refusing returns errors in the format of S3 servers.
func refusing(status, code string) http.Handler {
	header := http.Header{"Content-Type": {"application/xml"}}
	return answering(status, header, "<Error><Code>"+code+"</Code></Error>")
}

// when passes matching requests to one handler, and all others to another one.
func when(matches func(*http.Request) bool, then, otherwise http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if matches(r) {
			then.ServeHTTP(w, r)
			return
		}
		otherwise.ServeHTTP(w, r)
	})
}

// withoutDate hides the server's clock, with which a client corrects its own.
type withoutDate struct{ http.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w withoutDate) WriteHeader(status int) {
	w.Header()["Date"] = nil
	w.ResponseWriter.WriteHeader(status)
}
