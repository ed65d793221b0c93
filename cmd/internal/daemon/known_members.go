package daemon

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/internal/atomicfile"
)

// knownMembersMax bounds the file of a memberMemory.
const knownMembersMax = 1 << 20

// A memberMemory has the members' client URLs across restarts. A daemon often starts while its own etcd is
// down, and would otherwise take the whole cluster for dead.
type memberMemory struct {
	path      string // "" if the cluster keeps nothing on disk
	endpoints []string
}

type knownMembers struct {
	// Endpoints have led to the members. Other endpoints may be those of another cluster.
	Endpoints  []string `json:"endpoints"`
	ClientURLs []string `json:"client_urls"`
}

func (c *cluster) memberMemory() memberMemory {
	if c.memoryFile == "" {
		return memberMemory{}
	}
	return memberMemory{strings.TrimSuffix(c.memoryFile, ".json") + ".members", c.members.Endpoints}
}

// recall returns nothing if the file is missing, damaged or about other endpoints.
func (m memberMemory) recall(context.Context) []string {
	f, err := os.Open(m.path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // it was only read
	var known knownMembers
	err = json.NewDecoder(io.LimitReader(f, knownMembersMax)).Decode(&known)
	if err != nil || !slices.Equal(known.Endpoints, m.endpoints) {
		return nil
	}
	return known.ClientURLs
}

func (m memberMemory) remember(ctx context.Context, urls []string) error {
	if m.path == "" || len(urls) == 0 || slices.Equal(urls, m.recall(ctx)) {
		return nil
	}
	text, err := json.Marshal(knownMembers{m.endpoints, urls})
	if err != nil {
		return err
	}
	err = os.MkdirAll(filepath.Dir(m.path), 0o700)
	if err != nil {
		return err
	}
	return atomicfile.Write(m.path, text, 0o600)
}
