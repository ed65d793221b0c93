// Package browser drives a headless Chromium for tests, by the DevTools protocol over a pipe. A Browser has
// one tab, and is not safe for concurrent use.
package browser

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"etcd-steward/integration/lab"
)

// axeVersion is the version of axe-core that integration/setup installs.
const axeVersion = "4.14.2"

// callLimit bounds one call. It finds what hangs, and measures nothing.
const callLimit = 3 * time.Minute

// A Browser is a running Chromium.
type Browser struct {
	// Requests are the URLs that the page has requested since Open.
	Requests []string
	// Complaints are the uncaught exceptions, dialogs, warnings and errors since Open, among them every
	// violation of the Content-Security-Policy.
	Complaints []string

	t        lab.T
	to, from *os.File
	reader   *bufio.Reader
	session  string
	calls    int
	loaded   bool
}

// Params are the parameters of a method of the protocol.
type Params = map[string]any

// message is a response or an event.
type message struct {
	ID             int
	Method         string
	Params, Result json.RawMessage
	Error          *struct{ Message string }
}

// Start starts Chromium. It cannot resolve any name, and ends with the test.
func Start(t lab.T) *Browser {
	t.Helper()
	lab.RequireSystem(t)
	path, err := exec.LookPath("chromium")
	requireInstalled(t, err)
	commands, to, err := os.Pipe()
	if err != nil {
		t.Fatalf("start chromium: %v", err)
	}
	from, responses, err := os.Pipe()
	if err != nil {
		t.Fatalf("start chromium: %v", err)
	}
	home := t.TempDir()
	cmd := exec.Command(path, "--headless", "--remote-debugging-pipe", "--user-data-dir="+home,
		"--no-sandbox", "--no-zygote", "--disable-gpu", "--in-process-gpu", "--disable-dev-shm-usage",
		"--no-first-run", "--disable-extensions", "--disable-background-networking", "--disable-sync",
		"--disable-component-update", "--disable-crash-reporter", "--no-proxy-server", "--hide-scrollbars",
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-startup-window")
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+home)
	cmd.ExtraFiles = []*os.File{commands, responses}
	process := lab.Start(t, "chromium", cmd)
	_, _ = commands.Close(), responses.Close()
	t.Cleanup(func() {
		_, _ = to.Close(), from.Close() // Chromium exits when its pipe is closed
		select {
		case <-process.Done():
		case <-time.After(10 * time.Second):
		}
	})
	b := &Browser{t: t, to: to, from: from, reader: bufio.NewReader(from)}
	var tab struct{ TargetID, SessionID string }
	b.Call("Target.createTarget", Params{"url": "about:blank"}, &tab)
	b.Call("Target.attachToTarget", Params{"targetId": tab.TargetID, "flatten": true}, &tab)
	b.session = tab.SessionID
	for _, domain := range []string{"Page", "Network", "Log", "Runtime"} {
		b.Call(domain+".enable", nil, nil)
	}
	b.Call("Emulation.setFocusEmulationEnabled", Params{"enabled": true}, nil)
	return b
}

// requireInstalled fails the test if something is not installed.
func requireInstalled(t lab.T, err error) {
	t.Helper()
	if err == nil {
		return
	}
	t.Fatalf("%v: run `make setup`", err)
}

// Call calls a method of the protocol, and decodes its result unless result is nil.
func (b *Browser) Call(method string, params Params, result any) {
	b.t.Helper()
	b.calls++
	request := Params{"id": b.calls, "method": method}
	if params != nil {
		request["params"] = params
	}
	if b.session != "" {
		request["sessionId"] = b.session
	}
	data, err := json.Marshal(request)
	if err == nil {
		_, err = b.to.Write(append(data, 0))
	}
	if err != nil {
		b.t.Fatalf("%s: %v", method, err)
	}
	m := b.receive()
	for m.ID != b.calls {
		m = b.receive()
	}
	if m.Error != nil {
		b.t.Fatalf("%s: %s", method, m.Error.Message)
	}
	if result != nil {
		if err := json.Unmarshal(m.Result, result); err != nil {
			b.t.Fatalf("%s: %v", method, err)
		}
	}
}

// receive reads the next message, and records it if it is an event of interest.
func (b *Browser) receive() (m message) {
	b.t.Helper()
	_ = b.from.SetReadDeadline(time.Now().Add(callLimit))
	data, err := b.reader.ReadBytes(0)
	if err == nil {
		err = json.Unmarshal(data[:len(data)-1], &m)
	}
	if err != nil {
		b.t.Fatalf("read from chromium: %v", err)
	}
	var event struct {
		Request struct{ URL string }
		Entry   struct{ Level, Text string }
	}
	_ = json.Unmarshal(m.Params, &event) // other events have other fields
	switch m.Method {
	case "Page.loadEventFired":
		b.loaded = true
	case "Network.requestWillBeSent":
		b.Requests = append(b.Requests, event.Request.URL)
	case "Log.entryAdded":
		if event.Entry.Level == "error" || event.Entry.Level == "warning" {
			b.Complaints = append(b.Complaints, event.Entry.Text)
		}
	case "Runtime.exceptionThrown", "Page.javascriptDialogOpening":
		b.Complaints = append(b.Complaints, string(m.Params))
	}
	return m
}

// Open loads a page, with or without its scripts.
func (b *Browser) Open(url string, scripts bool) {
	b.t.Helper()
	b.Call("Emulation.setScriptExecutionDisabled", Params{"value": !scripts}, nil)
	b.Requests, b.Complaints, b.loaded = nil, nil, false
	var result struct{ ErrorText string }
	if b.Call("Page.navigate", Params{"url": url}, &result); result.ErrorText != "" {
		b.t.Fatalf("open %s: %s", url, result.ErrorText)
	}
	for !b.loaded {
		b.receive()
	}
	lab.Eventually(b.t, callLimit, "open "+url, func() error { // the event may have been the last page's
		if state := Eval[string](b, `location.href + " " + document.readyState`); state != url+" complete" {
			return errors.New(state)
		}
		return nil
	})
}

// Emulate sets the width of the window and the theme, light or dark.
func (b *Browser) Emulate(width int, theme string) {
	b.t.Helper()
	b.Call("Emulation.setDeviceMetricsOverride",
		Params{"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false}, nil)
	b.Call("Emulation.setEmulatedMedia",
		Params{"features": []Params{{"name": "prefers-color-scheme", "value": theme}}}, nil)
}

// Eval returns the value of a JavaScript expression or promise. It works also if the page's scripts do not.
func Eval[T any](b *Browser, expression string) T {
	b.t.Helper()
	var out struct {
		Result           struct{ Value T }
		ExceptionDetails json.RawMessage
	}
	b.Call("Runtime.evaluate", Params{
		"expression": expression, "returnByValue": true, "awaitPromise": true, "userGesture": true,
	}, &out)
	if out.ExceptionDetails != nil {
		b.t.Fatalf("evaluate %.200s: %s", expression, out.ExceptionDetails)
	}
	return out.Result.Value
}

// Screenshot returns the whole page as a PNG image.
func (b *Browser) Screenshot() []byte {
	b.t.Helper()
	clip := Eval[Params](b, `({x: 0, y: 0, scale: 1, width: innerWidth, height: document.body.scrollHeight})`)
	var shot struct{ Data []byte }
	b.Call("Page.captureScreenshot",
		Params{"captureBeyondViewport": true, "clip": clip, "optimizeForSpeed": true}, &shot)
	return shot.Data
}

// Violations returns the violations of axe-core's accessibility rules, one for each element.
func (b *Browser) Violations() []string {
	b.t.Helper()
	if !Eval[bool](b, `"axe" in window`) {
		cache, err := os.UserCacheDir()
		requireInstalled(b.t, err)
		source, err := os.ReadFile(filepath.Join(cache, "etcd-steward", fmt.Sprintf("axe-%s.js", axeVersion)))
		requireInstalled(b.t, err)
		Eval[any](b, string(source)+"\n;0")
	}
	return Eval[[]string](b, `axe.run({preload: false, resultTypes: ["violations"]}).then(r =>
		r.violations.flatMap(v => v.nodes.map(n => v.id + ": " + n.html + ": " + n.failureSummary)))`)
}
