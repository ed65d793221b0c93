package config

import (
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/internal/rootdir"
)

// Notify configures messages about critical problems.
type Notify struct {
	// Notification URLs, one per line.
	URLsFile string `yaml:"urls_file"`
	// How long a problem must last to be announced, 1s to 1h.
	After Duration `yaml:"after"`
}

// Ping configures a dead man's switch.
type Ping struct {
	// A URL to request every two minutes while all jobs are in order.
	URLFile string `yaml:"url_file"`
}

// The credentials with URLs.
const (
	NotifyCredential = "notify-urls"
	// PingCredential is for one cluster only: the backups of one would hide the failures of another.
	PingCredential = "ping-url"
)

// URLSources returns the file from which the daemon gets each credential with URLs, on the machine below
// root; "" if systemd keeps it encrypted. The result does not depend on this process's own credentials.
func (c *Config) URLSources(root string) map[string]string {
	sources := map[string]string{
		NotifyCredential: filepath.Join(credentialsDir, NotifyCredential),
		PingCredential:   filepath.Join(credentialsDir, PingCredential),
	}
	loaded, _ := loadedCredentials(root) // without a unit, the defaults apply
	for name, file := range loaded {
		if name == NotifyCredential || name == PingCredential || strings.HasPrefix(name, PingCredential+".") {
			sources[name] = file
		}
	}
	configure := func(name, field, file string) {
		if file != "" && c.origin(field).Kind != originCredential {
			sources[name] = file
		}
	}
	configure(NotifyCredential, "notify.urls_file", c.Notify.URLsFile)
	for i, cl := range c.Clusters {
		name := PingCredential
		if i > 0 {
			name += "." + cl.Name
		}
		configure(name, cl.at+".ping.url_file", cl.Ping.URLFile)
	}
	return sources
}

// NotifyURLs returns the content of notify.urls_file; "" if none is configured. Load does not check this
// file, so that it cannot stop backups.
func (c *Config) NotifyURLs() (string, error) {
	const field = "notify.urls_file"
	if c.Notify.URLsFile == "" {
		return "", nil
	}
	if err := c.checkSecret(secretFile{field: field, path: c.Notify.URLsFile}); err != nil {
		return "", err
	}
	text, err := rootdir.ReadNamed(c.Notify.URLsFile, maxFile)
	if err != nil {
		return "", c.fileError(field, err)
	}
	return string(text), nil
}

// PingURL returns the content of the cluster's ping.url_file; "" if none is configured. Load does not check
// this file either.
func (cl *Cluster) PingURL() (string, error) {
	url, err := cl.config.readSecret(cl.at+".ping.url_file", cl.Ping.URLFile)
	return string(url), err
}

// NotifyState returns the file in which the daemon remembers which problems of the cluster it has announced.
func (cl *Cluster) NotifyState() string {
	return filepath.Join(cl.config.statePath("notify"), cl.Name+".json")
}

// checkNotify never quotes a path, which may be a URL in the wrong place.
func (c *checker) checkNotify() {
	checkRange(c, "notify.after", c.Notify.After, shortest, Duration(time.Hour))
	files := map[string]string{"notify.urls_file": c.Notify.URLsFile}
	for _, cl := range c.Clusters {
		files[cl.at+".ping.url_file"] = cl.Ping.URLFile
	}
	for field, path := range files {
		if path != "" && !filepath.IsAbs(path) && c.origin(field).Kind == originFile {
			c.reject(field, "want the absolute path of a file: URLs are secrets")
		}
	}
}
