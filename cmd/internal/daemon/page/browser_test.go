package page

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/integration/browser"
	"etcd-steward/integration/lab"
)

// states are the situations that the page must show, with texts that are and are not visible in each.
var states = []struct {
	name       string
	model      Model
	want, omit []string
}{
	{"healthy", modelOf(healthy()), []string{
		"production Protected No findings Members checked 4s ago Store read 40s ago",
		"revision 48,211,907 snapshot 1h ago + change log",
		"8s ago 2026-03-14 03:07:22 UTC", "in about 41s measured by a drill 2d ago", "23 snapshots · 0 gaps",
		"m1 leader 3.6.16 814", "of 2.0 GiB (39%)", "reaches its quota in 34d", "passed drill on vault",
		"server.crt 212 days", "the newest 5 of 23 snapshots", "steward backup list --all",
		"01KKN4Z7Q8R2V6XH0000000060 48,201,107 812 MiB 1h ago", "succeeded snapshot on m1 8.4s 1h ago",
		"succeeded snapshot on m2 7h ago", "The next one is due in 5h, at 2026-03-14 08:07:30 UTC.",
		"etcd-2025-11-13.db 16,848,707 2025-11-13", "40 files in all, back to 2025-10-05.",
	}, []string{"Findings", "Plan", "failed"}},
	{"degraded", modelOf(degraded()), []string{
		"Needs attention 2 findings", "Findings warning m3: does not respond", "connection refused",
		"if it is permanently lost: steward member replace m3", "m3 not responding", "1 gap",
		"failed verification on m3 block 17", "Certificates m1 /etc/kubernetes/pki/etcd/peer.crt 11 days",
		"failed snapshot on m1 3.1s 1h2m ago snapshot stream interrupted", "skipped prune", "0000001500 damaged",
		"Runbook: EtcdMemberDown",
	}, []string{"Protected"}},
	{"no-quorum", modelOf(noQuorum()), []string{
		"No quorum", "to the state of 22m ago", "critical quorum lost", "steward restore survivor",
		"m2 not responding",
	}, []string{"Protected", "leader"}},
	{"nothing-backed-up", modelOf(nothingBackedUp()), []string{
		"production No backup", "no usable backup", "steward backup create", "No job has run yet",
	}, []string{"Protected", "You can restore"}},
	{"plan-running", modelOf(planRunning()), []string{
		"Needs attention A plan is open", "Plan: replace m3 with m4 3 of 6 steps done · about 1m35s left",
		"running m4 start etcd", "permission denied", "steward plan status member-replace-3fa9c1d2",
	}, nil},
	{"hostile-names", hostile(), []string{
		"At risk", attack + "??[2J?W", "expired",
	}, []string{"\u202e", "NaN"}},
	{"several-clusters", several(), []string{
		"events Protected", "not measured", "staging Not known yet", "The store has not been read yet",
		"STEWARD_CLUSTER=production steward backup create", "1 of 2 clusters in need of attention",
		"critical eu/prod the last drill failed 2h59m none none failed 8.0 GiB", "ok us/prod 59m 10s 3d 19d",
	}, nil},
}

// site serves a model, or fails if it has none, and has a browser that visits it.
type site struct {
	*browser.Browser
	t     *testing.T
	url   string
	model atomic.Pointer[Model]
}

func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/runbooks" {
		RunbooksHandler().ServeHTTP(w, r)
		return
	}
	m := s.model.Load()
	if m == nil {
		panic(http.ErrAbortHandler)
	}
	Handler(func() Model { return *m }).ServeHTTP(w, r)
}

func (s *site) visit(m Model, scripts bool) {
	s.model.Store(&m)
	s.Emulate(1280, "light")
	s.Open(s.url, scripts)
}

// visibleText returns the text that a person sees, on one line.
func (s *site) visibleText() string {
	return strings.Join(strings.Fields(browser.Eval[string](s.Browser, "document.body.innerText")), " ")
}

func (s *site) await(what, condition string) {
	s.t.Helper()
	lab.Eventually(s.t, time.Minute, what, func() error {
		if !browser.Eval[bool](s.Browser, condition) {
			return fmt.Errorf("the page shows: %s", s.visibleText())
		}
		return nil
	})
}

// checkQuiet checks that the page has violated no policy and has requested nothing but itself.
func (s *site) checkQuiet(name string) {
	s.t.Helper()
	others := slices.DeleteFunc(slices.Clone(s.Requests),
		func(url string) bool { return url == s.url || strings.HasPrefix(url, "data:") })
	if len(s.Complaints) > 0 || len(others) > 0 || len(s.Requests) == 0 {
		s.t.Errorf("%s: complaints %q, requests %q", name, s.Complaints, s.Requests)
	}
}

// TestInBrowser uses one browser for everything, because starting it costs more than any state. Screenshots
// are kept in the directory that STEWARD_SCREENSHOTS names.
func TestInBrowser(t *testing.T) {
	lab.System(t)
	s := &site{t: t, Browser: browser.Start(t)}
	server := httptest.NewServer(s)
	defer server.Close()
	s.url = server.URL + "/"
	for _, state := range states {
		for _, scripts := range []bool{false, true} {
			s.visit(state.model, scripts)
			text := s.visibleText()
			for _, want := range state.want {
				if !strings.Contains(text, want) {
					t.Errorf("%s (scripts: %t): no %q in: %s", state.name, scripts, want, text)
				}
			}
			useless := map[bool]string{false: "Copy", true: "reload to update"}[scripts]
			for _, omit := range append(state.omit, useless) {
				if strings.Contains(text, omit) {
					t.Errorf("%s (scripts: %t): %q in: %s", state.name, scripts, omit, text)
				}
			}
		}
		s.checkLayouts(state.name)
		s.checkQuiet(state.name)
	}
	s.checkPointer()
	s.checkRunbooks()
	s.checkRefresh()
	s.checkDetectors()
}

// checkLayouts checks the current page in both themes and at the narrowest and widest size.
func (s *site) checkLayouts(name string) {
	if n := browser.Eval[int](s.Browser, `document.querySelectorAll("img, script").length`); n != 1 {
		s.t.Errorf("%s: %d images and scripts, want only the page's script", name, n)
	}
	browser.Eval[any](s.Browser, `document.querySelectorAll("details").forEach(d => d.open = true)`)
	for _, width := range []int{360, 601, 961, 1920} {
		s.Emulate(width, "light")
		if out := browser.Eval[[]string](s.Browser, overflowing); len(out) > 0 {
			s.t.Errorf("%s at %d px: too wide: %q", name, width, out)
		}
	}
	backgrounds := map[string]bool{}
	for theme, width := range map[string]int{"light": 1280, "dark": 360} {
		s.Emulate(width, theme)
		backgrounds[browser.Eval[string](s.Browser, `getComputedStyle(document.body).backgroundColor`)] = true
		for _, v := range s.Violations() {
			s.t.Errorf("%s, %s: %s", name, theme, v)
		}
		if len(s.Screenshot()) == 0 {
			s.t.Errorf("%s, %s: empty screenshot", name, theme)
		}
	}
	if len(backgrounds) != 2 {
		s.t.Errorf("%s: both themes have the background %v", name, backgrounds)
	}
	s.keepScreenshots(name)
}

// overflowing lists the elements that are wider than the window or than their card.
const overflowing = `[document.documentElement, ...document.querySelectorAll(".card")]
	.filter(e => e.scrollWidth > e.clientWidth).map(e => e.innerText.slice(0, 40))`

func (s *site) keepScreenshots(name string) {
	dir := os.Getenv("STEWARD_SCREENSHOTS")
	if dir == "" {
		return
	}
	browser.Eval[any](s.Browser, `document.querySelectorAll("details").forEach(d => d.open = false)`)
	for _, theme := range []string{"light", "dark"} {
		for _, width := range []int{360, 1280, 1920} {
			s.Emulate(width, theme)
			path := filepath.Join(dir, fmt.Sprintf("%s-%s-%d.png", name, theme, width))
			if err := os.WriteFile(path, s.Screenshot(), 0o644); err != nil {
				s.t.Fatal(err)
			}
		}
	}
}

// pointAt moves the mouse to the middle of an element, and sends further events there.
func (s *site) pointAt(selector string, events ...string) {
	at := browser.Eval[[2]float64](s.Browser, fmt.Sprintf(`{
		const e = document.querySelector(%q); e.scrollIntoView({block: "center"});
		const r = e.getBoundingClientRect(); [r.x + r.width / 2, r.y + r.height / 2] }`, selector))
	for _, event := range append([]string{"mouseMoved"}, events...) {
		s.Call("Input.dispatchMouseEvent",
			browser.Params{"type": event, "x": at[0], "y": at[1], "button": "left", "clickCount": 1}, nil)
	}
}

// checkPointer checks the timeline's readout and the button that copies a command.
func (s *site) checkPointer() {
	s.visit(modelOf(degraded()), true)
	for selector, want := range map[string]string{
		"line.mark": "Snapshot 01KKN4Z7Q8R2V6XH0000000060 · revision 48,201,107 · 1h ago",
		"rect.gap":  "from 9h ago until 7h ago · compacted before it was recorded",
	} {
		s.pointAt(selector)
		s.await("the readout of "+selector,
			fmt.Sprintf(`document.querySelector(".readout").innerText.endsWith(%q)`, want))
	}
	s.Call("Browser.grantPermissions",
		browser.Params{"permissions": []string{"clipboardReadWrite", "clipboardSanitizedWrite"}}, nil)
	s.pointAt(".how button", "mousePressed", "mouseReleased")
	s.await("the restore is copied", `navigator.clipboard.readText().then(t => t === "steward recover")`)
	s.pointAt(".findings .command button", "mousePressed", "mouseReleased")
	s.await("the command is copied", `navigator.clipboard.readText().then(t => t === "steward doctor")`)
	s.checkQuiet("pointer")
}

// checkRunbooks follows the link of a finding.
func (s *site) checkRunbooks() {
	s.visit(modelOf(degraded()), true)
	s.Open(browser.Eval[string](s.Browser, `document.querySelector(".findings a").href`), true)
	s.await("the runbook is shown", `document.querySelector(":target")?.innerText === "EtcdMemberDown"`)
	for theme, width := range map[string]int{"light": 1280, "dark": 360} {
		s.Emulate(width, theme)
		tooWide := browser.Eval[[]string](s.Browser, overflowing)
		problems := slices.Concat(s.Violations(), s.Complaints, tooWide)
		if len(problems) > 0 {
			s.t.Errorf("runbooks, %s: %q", theme, problems)
		}
	}
	s.keepScreenshots("runbooks")
}

// checkRefresh checks that the page follows the daemon without a reload, and says when it cannot.
func (s *site) checkRefresh() {
	s.visit(modelOf(planRunning()), true)
	browser.Eval[any](s.Browser, `document.querySelector("details").open = true`)
	later := modelOf(planRunning())
	later.Clusters[0].Plan.Steps[3].State = Done
	s.model.Store(&later)
	s.await("the plan advances, and the table stays open",
		`document.body.innerText.includes("4 of 6 steps") && document.querySelector("details").open`)
	s.checkQuiet("refresh")

	s.model.Store(nil)
	s.await("the page admits that it is stale", `document.body.innerText.includes(
		"stewardd is not responding. This is the state of 2026-03-14 03:07:30 UTC.")`)

	lost := modelOf(noQuorum())
	s.model.Store(&lost)
	s.await("the page recovers", `document.title.startsWith("No quorum")`)
	browser.Eval[any](s.Browser, `document.querySelector("details").open = false`)
	patched := s.visibleText()
	if s.visit(lost, true); patched != s.visibleText() {
		s.t.Errorf("refreshed: %s\nloaded: %s", patched, s.visibleText())
	}
}

// checkDetectors breaks the page on purpose: the policy must block an injection, and each check must notice.
func (s *site) checkDetectors() {
	s.visit(modelOf(healthy()), true)
	browser.Eval[any](s.Browser, `{
		const script = document.createElement("script"), image = new Image(5000, 1);
		script.textContent = "window.injected = true";
		document.body.append(script, image); }`) // outside of the part that is refreshed
	if browser.Eval[bool](s.Browser, `"injected" in window`) {
		s.t.Error("the policy allows an injected script")
	}
	if len(s.Violations()) == 0 || len(browser.Eval[[]string](s.Browser, overflowing)) == 0 {
		s.t.Error("a wide image without a text is not noticed")
	}
	if !strings.Contains(strings.Join(s.Complaints, "\n"), "Content Security Policy") {
		s.t.Errorf("the violation of the policy is not noticed: %q", s.Complaints)
	}
}
