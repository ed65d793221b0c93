package config

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// CopyCredentials does the work of LoadCredential= for a systemd that lacks it, on the machine below root.
// It fills CopiedCredentials, and names that in a file from which the unit takes variables. A credential that
// cannot be read is passed to skipped: backups may not need it.
func CopyCredentials(root string, skipped func(error)) error {
	sources, err := credentialSources(root)
	if err != nil {
		return err
	}
	dir := filepath.Join(root, host.CopiedCredentials)
	for name, file := range sources {
		text, err := conf.Tree(root).Read(file)
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), text, 0o440)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			skipped(fmt.Errorf("credential %s: %w", name, err))
		}
	}
	variables := "CREDENTIALS_DIRECTORY=" + host.CopiedCredentials + "\n"
	return os.WriteFile(filepath.Join(dir, ".environment"), []byte(variables), 0o400)
}

// loadedCredentials returns the file that the unit or a drop-in names for each credential; "" for one that
// systemd keeps encrypted.
func loadedCredentials(root string) (map[string]string, error) {
	const daemon = "stewardd.service"
	service, err := conf.LoadService(conf.Tree(root), daemon)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", daemon, err)
	}
	hostname, err := os.Hostname()
	if err != nil {
		return nil, err
	}
	sources := map[string]string{}
	for _, e := range conf.ListEntries(service.Entries, "Service", "LoadCredential") {
		value, _ := conf.NewSpecifiers(daemon, hostname).Expand(e.Value)
		if name, file, _ := strings.Cut(value, ":"); filepath.IsAbs(file) && name == filepath.Base(name) {
			sources[name] = file
		}
	}
	for _, setting := range []string{"LoadCredentialEncrypted", "SetCredentialEncrypted"} {
		for _, e := range conf.ListEntries(service.Entries, "Service", setting) {
			name, _, _ := strings.Cut(e.Value, ":")
			sources[name] = ""
		}
	}
	return sources, nil
}

// credentialSources returns the file of each credential: the one that the unit or a drop-in names, or else
// the one that root's commands use.
func credentialSources(root string) (map[string]string, error) {
	sources, err := loadedCredentials(root)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(sources, func(_, file string) bool { return file == "" })
	if sources["etcd-key"] == "" {
		// The daemon reports an invalid configuration.
		if c, err := Resolve(Options{Path: filepath.Join(root, DefaultPath), Root: root}); err == nil {
			t := c.Clusters[0].TLS
			sources["etcd-ca"], sources["etcd-cert"], sources["etcd-key"] = t.CA, t.Cert, t.Key
		}
	}
	for _, name := range credentialNames {
		if sources[name] == "" {
			sources[name] = filepath.Join(credentialsDir, name)
		}
	}
	return sources, nil
}
