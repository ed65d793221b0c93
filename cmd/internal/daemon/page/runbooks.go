package page

import (
	"bytes"
	"html/template"
	"io"
	"net/http"
	"path"
	"strings"

	"github.com/russross/blackfriday/v2"

	"etcd-steward/docs"
)

// runbooksView is the page of the runbooks. A browser cannot follow a link to the installed manual, which is
// on another machine, so the daemon serves the two pages that an incident needs.
type runbooksView struct{ Emergency, Alerts template.HTML }

// RunbooksHandler serves the runbooks.
func RunbooksHandler() http.Handler {
	return serve(func(w io.Writer) error {
		return parsed().ExecuteTemplate(w, "runbooks", runbooksView{
			Emergency: renderMarkdown(docs.Emergency, "docs"),
			Alerts:    renderMarkdown(docs.Runbooks, "docs/monitoring"),
		})
	})
}

// renderMarkdown converts a page of the manual that is in dir.
func renderMarkdown(text, dir string) template.HTML {
	renderer := &manualRenderer{
		HTMLRenderer: blackfriday.NewHTMLRenderer(blackfriday.HTMLRendererParameters{
			Flags: blackfriday.SkipHTML, HeadingLevelOffset: 1,
		}),
		dir: dir,
	}
	html := blackfriday.Run([]byte(text), blackfriday.WithRenderer(renderer), blackfriday.WithExtensions(
		blackfriday.Tables|blackfriday.FencedCode|blackfriday.AutoHeadingIDs|blackfriday.NoIntraEmphasis))
	return template.HTML(html) //nolint:gosec // embedded
}

// A manualRenderer names the pages that are not served, instead of linking to them.
type manualRenderer struct {
	*blackfriday.HTMLRenderer
	dir string
}

// RenderNode implements blackfriday.Renderer.
func (r *manualRenderer) RenderNode(w io.Writer, n *blackfriday.Node, entering bool) blackfriday.WalkStatus {
	if n.Type != blackfriday.Link || bytes.HasPrefix(n.Destination, []byte("#")) {
		return r.HTMLRenderer.RenderNode(w, n, entering)
	}
	if !entering {
		file, _, _ := strings.Cut(string(n.Destination), "#")
		_, _ = io.WriteString(w, ` <span class="note">(`+template.HTMLEscapeString(path.Join(r.dir, file))+`)</span>`)
	}
	return blackfriday.GoToNext
}
