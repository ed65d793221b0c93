package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
)

// teamsWorkflow returns the address in the URL of a Teams workflow; "" for any other URL. shoutrrr spells that
// URL differently, and sends text as Markdown.
func teamsWorkflow(raw string) string {
	u, err := url.Parse(raw)
	if err != nil || u.Scheme != "teams+https" && u.Scheme != "teams" || u.Host == "" ||
		!strings.Contains(u.Path, "/workflows/") {
		return ""
	}
	u.Scheme = "https"
	return u.String()
}

// A teamsMessage has one Adaptive Card, which is what a workflow's webhook trigger expects.
type teamsMessage struct {
	Type        string            `json:"type"`
	Attachments []teamsAttachment `json:"attachments"`
}

type teamsAttachment struct {
	ContentType string      `json:"contentType"`
	Content     cardElement `json:"content"`
}

type cardElement struct {
	Type    string        `json:"type"`
	Version string        `json:"version,omitempty"`
	Body    []cardElement `json:"body,omitempty"`
	Inlines []cardElement `json:"inlines,omitempty"`
	Text    string        `json:"text,omitempty"`
}

func sendTeams(ctx context.Context, address, message string) error {
	card := cardElement{Type: "AdaptiveCard", Version: "1.2"}
	for line := range strings.SplitSeq(message, "\n") {
		if line != "" { // a TextBlock would read commands as Markdown
			card.Body = append(card.Body,
				cardElement{Type: "RichTextBlock", Inlines: []cardElement{{Type: "TextRun", Text: line}}})
		}
	}
	body, err := json.Marshal(teamsMessage{
		Type:        "message",
		Attachments: []teamsAttachment{{ContentType: "application/vnd.microsoft.card.adaptive", Content: card}},
	})
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req) //nolint:gosec // the operator has configured this URL
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
