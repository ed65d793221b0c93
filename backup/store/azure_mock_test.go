package store_test

import (
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/store"
)

const (
	mockSignature = "c2VjcmV0LXNpZ25hdHVyZQ"
	mockToken     = "sig=" + mockSignature + "&sp=rwdl&sv=2022-11-02"
)

var mockKey = base64.StdEncoding.EncodeToString([]byte(strings.Repeat("key!", 16)))

// mockAzure is one container that behaves as Microsoft's reference of the REST API says. It checks no login.
type mockAzure struct {
	mu       sync.Mutex
	blobs    map[string]mockBlob
	blocks   map[string]map[string][]byte // uncommitted, by the blob's name and their ID
	versions int
	listings []string // their queries
	// before can answer a request itself.
	before func(http.ResponseWriter, *http.Request) (answered bool)
}

type mockBlob struct {
	data        []byte
	etag, putID string
}

func newMockAzure() *mockAzure {
	return &mockAzure{blobs: map[string]mockBlob{}, blocks: map[string]map[string][]byte{}}
}

// azureAt returns the configuration of a store on a server, which has the token or the key in a file.
func azureAt(t *testing.T, server http.Handler, secret string) store.Config {
	t.Helper()
	running := httptest.NewServer(server)
	t.Cleanup(running.Close)
	cfg := store.Config{URL: "az://backups/prod", S3: store.S3Options{BackoffMax: time.Millisecond}}
	o, file := &cfg.Azure, filepath.Join(t.TempDir(), "secret")
	o.Account, o.Endpoint, o.Secret = "account", running.URL, &secret
	if o.KeyFile = file; strings.Contains(secret, "sig=") {
		o.KeyFile, o.SASTokenFile = "", file
	}
	if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	var err error
	if secret, err = o.ReadSecret(); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// refuse answers as Azure does. The detail repeats the request, which Azure does in part.
func refuse(w http.ResponseWriter, r *http.Request, status int, code string) {
	w.Header().Set("X-Ms-Request-Id", "r-1")
	w.Header().Set("X-Ms-Error-Code", code)
	w.WriteHeader(status)
	fmt.Fprintf(w, "\ufeff"+`<?xml version="1.0" encoding="utf-8"?><Error><Code>%s</Code><Message>Why.`+
		"\nRequestId:r-1</Message><Detail>%s</Detail></Error>", code, html.EscapeString(r.URL.String()))
}

func (m *mockAzure) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Ms-Request-Id", "r-1")
	body, err := io.ReadAll(r.Body)
	if err != nil || m.before != nil && m.before(w, r) {
		return
	}
	name, sum := strings.TrimPrefix(r.URL.Path, "/backups/"), md5.Sum(body)
	m.mu.Lock()
	blob, exists := m.blobs[name]
	if r.Method != http.MethodPut && r.URL.Query().Get("comp") == "" && r.Method != http.MethodDelete {
		m.mu.Unlock()
		blob.serve(w, r, exists)
		return
	}
	defer m.mu.Unlock()
	switch comp, etag := r.URL.Query().Get("comp"), r.Header.Get("If-Match"); {
	case comp == "list":
		m.list(w, r)
	case comp == "properties":
	case r.Method == http.MethodDelete && !exists:
		refuse(w, r, 404, "BlobNotFound")
	case r.Method == http.MethodDelete:
		delete(m.blobs, name)
		w.WriteHeader(http.StatusAccepted)
	case comp != "blocklist" && r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]):
		refuse(w, r, 400, "Md5Mismatch")
	case r.Header.Get("If-None-Match") == "*" && exists:
		refuse(w, r, 409, "BlobAlreadyExists")
	case etag != "" && etag != blob.etag:
		refuse(w, r, 412, "ConditionNotMet")
	default:
		m.put(w, r, name, body)
	}
}

func (m *mockAzure) put(w http.ResponseWriter, r *http.Request, name string, body []byte) {
	switch r.URL.Query().Get("comp") {
	case "block":
		if m.blocks[name] == nil {
			m.blocks[name] = map[string][]byte{}
		}
		m.blocks[name][r.URL.Query().Get("blockid")] = body
		w.WriteHeader(http.StatusCreated)
		return
	case "blocklist":
		var list struct{ Latest []string }
		_ = xml.Unmarshal(body, &list)
		body = nil
		for _, id := range list.Latest {
			if m.blocks[name][id] == nil || len(id) != len(list.Latest[0]) {
				refuse(w, r, 400, "InvalidBlockList")
				return
			}
			body = append(body, m.blocks[name][id]...)
		}
	}
	delete(m.blocks, name)
	m.versions++
	m.blobs[name] = mockBlob{body, fmt.Sprintf(`"0x%X"`, m.versions), r.Header.Get("X-Ms-Meta-Stewardput")}
	w.Header().Set("ETag", m.blobs[name].etag)
	w.WriteHeader(http.StatusCreated)
}

func (b mockBlob) serve(w http.ResponseWriter, r *http.Request, exists bool) {
	var from int
	wanted := r.Header.Get("X-Ms-Range")
	_, _ = fmt.Sscanf(wanted, "bytes=%d", &from)
	switch {
	case !exists:
		refuse(w, r, 404, "BlobNotFound")
	case wanted != "" && from >= len(b.data):
		refuse(w, r, 416, "InvalidRange")
	default:
		r.Header.Set("Range", wanted)
		w.Header().Set("ETag", b.etag)
		w.Header().Set("X-Ms-Meta-Stewardput", b.putID)
		http.ServeContent(w, r, "", time.Now(), strings.NewReader(string(b.data)))
	}
}

func (m *mockAzure) list(w http.ResponseWriter, r *http.Request) {
	q, next, directory := r.URL.Query(), "", ""
	m.listings = append(m.listings, r.URL.RawQuery)
	room, _ := strconv.Atoi(q.Get("maxresults"))
	w.Header().Set("Content-Type", "application/xml")
	fmt.Fprint(w, "<EnumerationResults><Blobs>")
	for _, name := range slices.Sorted(maps.Keys(m.blobs)) {
		rest, below := strings.CutPrefix(name, q.Get("prefix"))
		if !below || name < cmp.Or(q.Get("marker"), q.Get("startFrom")) ||
			directory != "" && strings.HasPrefix(name, directory) {
			continue
		}
		if room--; room < 0 {
			next = name
			break
		}
		if first, _, deep := strings.Cut(rest, "/"); deep && q.Get("delimiter") == "/" {
			directory = q.Get("prefix") + first + "/"
			fmt.Fprintf(w, "<BlobPrefix><Name>%s</Name></BlobPrefix>", html.EscapeString(directory))
			continue
		}
		fmt.Fprintf(w, "<Blob><Name>%s</Name><Properties><Last-Modified>%s</Last-Modified><Etag>%s</Etag>"+
			"<Content-Length>%d</Content-Length></Properties></Blob>", html.EscapeString(name),
			time.Now().UTC().Format(http.TimeFormat), strings.Trim(m.blobs[name].etag, `"`), len(m.blobs[name].data))
	}
	fmt.Fprintf(w, "</Blobs><NextMarker>%s</NextMarker></EnumerationResults>", html.EscapeString(next))
}
