package probe

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"regexp"
)

// canServeV2 matches the versions that have both APIs.
var canServeV2 = regexp.MustCompile(`^3\.[0-5]\.`)

// HasV2Keys reports whether the member at a client URL serves keys of the v2 API, which no snapshot contains.
// It reports false if the member does not show them: that API is off, or requires a user.
func HasV2Keys(ctx context.Context, a Access, url string) bool {
	access := a.Credentials()
	e, err := access.Parse(url)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, access.Bound())
	defer cancel()
	client := webClient(access, e)
	defer client.CloseIdleConnections()
	return listsV2Keys(ctx, client, e.URL)
}

// listsV2Keys reads only the beginning of the root directory, which has "nodes" unless it is empty.
func listsV2Keys(ctx context.Context, client *http.Client, url string) bool {
	resp, err := getOK(ctx, client, url+"/v2/keys/")
	if err != nil {
		return false
	}
	defer func() { _ = resp.Body.Close() }()
	head, _ := io.ReadAll(io.LimitReader(resp.Body, 256))
	return bytes.Contains(head, []byte(`"nodes":[{`))
}
