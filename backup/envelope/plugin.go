package envelope

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"filippo.io/age"
	"filippo.io/age/plugin"
)

// pluginUI asks for a PIN on the controlling terminal, and shows a plugin's messages on standard error.
func pluginUI() *plugin.ClientUI { return plugin.NewTerminalUI(notePlugin, notePlugin) }

func notePlugin(format string, a ...any) { _, _ = fmt.Fprintf(os.Stderr, "age: "+format+"\n", a...) }

// pluginIdentity is an identity that a program age-plugin-NAME in PATH holds, usually in a hardware key.
type pluginIdentity struct {
	mu       sync.Mutex // a hardware key and a terminal serve one request at a time
	identity *plugin.Identity
	reported string
}

// parsePluginIdentity returns an identity that asks its plugin only once for each object.
func parsePluginIdentity(line string) (age.Identity, error) {
	id, err := plugin.NewIdentity(line, pluginUI())
	if err != nil {
		return nil, err
	}
	return CollectFileKeys([]age.Identity{&pluginIdentity{identity: id}}), nil
}

// Unwrap implements age.Identity. Every failure counts as a wrong identity: callers take other errors for
// damage, and a missing plugin or a wrong PIN must not condemn a backup.
func (p *pluginIdentity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key, err := p.identity.Unwrap(stanzas)
	if err == nil || errors.Is(err, age.ErrIncorrectIdentity) {
		return key, err
	}
	if p.reported != err.Error() {
		p.reported = err.Error()
		notePlugin("%q", p.reported) // it can repeat bytes from the store
	}
	return nil, fmt.Errorf("%w: age-plugin-%s failed", age.ErrIncorrectIdentity, p.identity.Name())
}
