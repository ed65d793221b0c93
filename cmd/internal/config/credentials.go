package config

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/input"
)

// credentialNames are the credentials of systemd's LoadCredential= (systemd.exec(5)) that stand for fields
// missing in the file. The credential of one of several clusters has its name as a suffix: etcd-key.events.
var credentialNames = map[string]string{ //nolint:gosec // names, not values
	"s3.access_key_id_file":              "s3-access-key-id",
	"s3.secret_access_key_file":          "s3-secret-access-key",
	"s3.session_token_file":              "s3-session-token",
	"s3.ca_file":                         "s3-ca",
	"azure.key_file":                     AzureKeyCredential,
	"azure.sas_token_file":               AzureTokenCredential,
	"encryption.recipients_file":         "age-recipients",
	"encryption.identity_file":           "age-identity",
	"clusters[].tls.ca":                  "etcd-ca",
	"clusters[].tls.cert":                "etcd-cert",
	"clusters[].tls.key":                 "etcd-key",
	"clusters[].password_file":           "etcd-password",
	"clusters[].ping.url_file":           PingCredential,
	"notify.urls_file":                   NotifyCredential,
	"listen_tls.cert":                    "listen-cert",
	"listen_tls.key":                     "listen-key",
	"listen_tls.token_file":              "listen-token",
	"listen_tls.client_ca":               "listen-client-ca",
	"copies[].s3.access_key_id_file":     "copy-access-key-id",
	"copies[].s3.secret_access_key_file": "copy-secret-access-key",
	"copies[].s3.ca_file":                "copy-ca",
	"copies[].azure.key_file":            "copy-azure-key",
	"copies[].azure.sas_token_file":      "copy-azure-sas-token",
}

// credentialsDir is where the unit's LoadCredential= reads credentials. Root uses them without systemd too,
// so that commands on a master reach the store as the daemon does.
const credentialsDir = "/etc/steward/credentials" //nolint:gosec // a directory, no credential

// credentialsDirectory returns systemd's directory, or else steward's own.
func (r *resolver) credentialsDirectory() (dir string, own bool) {
	if dir, _ = r.lookup("CREDENTIALS_DIRECTORY"); dir != "" {
		return dir, false
	}
	return filepath.Join(r.opts.Root, credentialsDir), true
}

// applyCredentials sets missing file fields to systemd's credentials.
func (r *resolver) applyCredentials() {
	dir, own := r.credentialsDirectory()
	if own {
		if _, err := os.ReadDir(dir); err != nil {
			return
		}
	}
	otherKeys := r.given("s3.profile") || own && (r.KeysVariable() != "" || r.keys.ID != "") // the user's, not the daemon's
	needless, withoutLogin, used := r.needlessFields(dir), r.azureBlocksWithoutLogin(), map[string]bool{}
	ownTLS := map[string]bool{} // files of two sources do not fit each other
	for _, cl := range r.Clusters {
		ownTLS[cl.at+".tls"] = cl.TLS != (host.ClientTLS{ServerName: cl.TLS.ServerName}) || !host.AllHTTPS(cl.Endpoints)
	}
	eachLeaf(reflect.ValueOf(r.Config).Elem(), "", func(path string, v reflect.Value) {
		name, ok := credentialNames[anyCluster(path)]
		if ok {
			used[filepath.Base(v.String())] = true // the configuration can name a credential's file
		}
		if !ok || needless[path] || needless[parent(path)] {
			return
		}
		isSet := ownTLS[parent(path)] || otherKeys && strings.HasPrefix(name, "s3-") && name != "s3-ca" ||
			strings.Contains(name, "azure-") && !slices.Contains(withoutLogin, parent(path))
		for _, name := range r.credentialsOf(path, name) {
			// Beside another kind of store, the S3 keys still serve `backup copy --to s3://...`.
			used[name] = used[name] || !r.ignoresS3(path)
			if file := filepath.Join(dir, name); !isSet && !r.given(path) && !isBlank(file) {
				v.SetString(file)
				r.origins[path] = Origin{Kind: originCredential, Name: name}
			}
		}
	})
	for _, name := range slices.Sorted(maps.Values(credentialNames)) {
		if !used[name] && r.Store != "" && !r.overridden("store") && !isBlank(filepath.Join(dir, name)) {
			r.unused = append(r.unused, name)
		}
	}
}

// credentialsOf returns the names that the credential of a field can have, the preferred one first.
func (r *resolver) credentialsOf(path, name string) []string {
	if strings.HasPrefix(path, "copies[") {
		return r.copyCredentials(path, name)
	}
	switch i := slices.IndexFunc(r.Clusters, func(cl Cluster) bool { return strings.HasPrefix(path, cl.at+".") }); {
	case i < 0:
		return []string{name}
	case name == PingCredential && i > 0:
		return []string{name + "." + r.Clusters[i].Name}
	default:
		return []string{name + "." + r.Clusters[i].Name, name}
	}
}

// needlessFields returns the fields and blocks that the other settings have no use for. A credential would
// only make the configuration invalid there, and so stop the backups.
func (r *resolver) needlessFields(dir string) map[string]bool {
	lacks := func(field string) bool {
		return !r.given(field) && isBlank(filepath.Join(dir, credentialNames[field]))
	}
	needless := map[string]bool{
		"azure":                      store.AbilitiesOfURL(r.Store).Settings != store.AzureBlock,
		"s3.session_token_file":      lacks("s3.access_key_id_file"),
		"s3.ca_file":                 strings.HasPrefix(r.S3.Endpoint, "http:"),
		"encryption.recipients_file": r.Encryption.None,
		// Pages that other machines can reach must not lose a protection that is half configured.
		"listen_tls": (lacks("listen_tls.cert") || lacks("listen_tls.key")) &&
			!r.ListenTLS.Exposes(cmp.Or(r.Listen, defaults["listen"])),
	}
	for _, cp := range r.Copies {
		needless[cp.at+".s3.ca_file"] = strings.HasPrefix(cp.S3.Endpoint, "http:")
	}
	for _, cl := range r.Clusters {
		needless[cl.at+".password_file"] = cl.Username == ""
	}
	return needless
}

// ignoresS3 reports whether a field is in the block s3, beside a store of another kind.
func (c *Config) ignoresS3(field string) bool {
	return strings.HasPrefix(field, "s3.") && c.Store != "" && store.AbilitiesOfURL(c.Store).Settings != store.S3Block
}

// Credentials returns what health judges. It reads the SAS tokens.
func Credentials(c *Config) CredentialFacts {
	facts := CredentialFacts{Unused: c.unused}
	for _, cp := range append([]Copy{{Store: c.Store, Azure: c.Azure}}, c.Stores().Spares()...) {
		file := cp.Azure.SASTokenFile
		if file == "" || input.IsPipe(file) || store.AbilitiesOfURL(cp.Store).Settings != store.AzureBlock {
			continue
		}
		token, _ := store.AzureSettings(cp.Azure).ReadSecret() // opening the store reports the error
		if from := c.origin(join(cp.at, "azure.sas_token_file")); from.Kind == originCredential {
			file = filepath.Join(credentialsDir, from.Name) // the daemon reads systemd's copy
		}
		if _, end := store.SASValidity(token); !end.IsZero() {
			facts.Tokens = append(facts.Tokens, SASToken{Copy: cp.Name, File: file, End: end})
		}
	}
	return facts
}

// KeysVariable returns the environment variable that the S3 keys come from; "" if there is none, or if the
// configuration names files with keys.
func (c *Config) KeysVariable() string {
	if c.given("s3.access_key_id_file") {
		return ""
	}
	for _, name := range []string{
		"AWS_ACCESS_KEY_ID", "AWS_PROFILE", "AWS_WEB_IDENTITY_TOKEN_FILE",
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI",
	} {
		if v, _ := c.lookup(name); v != "" {
			return name
		}
	}
	return ""
}

// isBlank reports whether a credential is missing or blank. The unit sets a newline as the fallback
// (SetCredential=), because systemd does not start a service whose credential is missing.
func isBlank(file string) bool {
	text, err := conf.Tree("/").Read(file)
	return errors.Is(err, os.ErrNotExist) || err == nil && len(bytes.TrimSpace(text)) == 0
}

// CredentialFacts contain no secret.
type CredentialFacts struct {
	// Unused are the names of the credentials that the configuration has no use for.
	Unused []string
	Tokens []SASToken
}

// A SASToken is a SAS token with a date.
type SASToken struct {
	Copy string // "" for the store in use
	File string // that a person replaces
	End  time.Time
}
