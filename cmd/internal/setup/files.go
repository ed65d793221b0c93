package setup

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// User is the daemon's user and group.
const User = "steward"

// SigningKey is where the daemon keeps its private key by default.
const SigningKey = stateDir + "/signing-key"

// Drop-ins are in /etc wherever the units are. Those of `steward tls` sort later, and override them.
const (
	configDir      = "/etc/steward"
	credentialsDir = configDir + "/credentials" //nolint:gosec // a directory, no credential
	storeCAFile    = config.StoreCAPath
	stateDir       = "/var/lib/steward"
	serviceDropIn  = "/etc/systemd/system/stewardd.service.d/50-setup.conf"
	watcherDropIn  = "/etc/systemd/system/stewardd-credentials.path.d/50-setup.conf"
	header         = "# Written by `steward setup`.\n"
)

// The names of the daemon's credentials.
const (
	accessKeyName = "s3-access-key-id"
	secretKeyName = "s3-secret-access-key" //nolint:gosec // a name
	passwordName  = "etcd-password"        //nolint:gosec // a name
)

// Answers are what a person has said, or what was found. An empty field leaves the configuration unchanged.
type Answers struct {
	Store            string
	Endpoint, Region string
	SSE, KMSKey      string
	PathStyle        *bool
	StoreCA          []byte // as PEM
	Keys             config.S3Keys
	// Azure is nil for another kind of store.
	Azure *AzureLogin
	// Proxy is the result of [Machine.ShareProxy]. Without it, the units use none.
	Proxy []byte

	// Shared replaces the recipients and the Object Lock.
	Shared    *coord.RosterSettings
	RosterKey string
	// Hosts replaces the pinned hosts.
	Hosts []string
	// CAKeys is whether the node kit has the keys of authorities.
	CAKeys *bool
	// Heal is whether the member rejoins by itself; nil leaves the configuration as it is.
	Heal *bool
	// Janitor is set for a machine that verifies and prunes, and takes no backups.
	Janitor bool
	// Retention replaces that of the clusters with these names.
	Retention map[string]Retention

	Cluster   string
	Endpoints []string
	Username  string
	Password  []byte
	// TLS are etcd's client files, which systemd passes to the daemon. With LinkTLS, root's commands cannot
	// detect them, and find them through links among the credentials.
	TLS     host.ClientTLS
	LinkTLS bool

	Secondaries []Secondary
	// Absent are configured secondary clusters of which this machine has no etcd. They are removed.
	Absent []string
}

// A Secondary is a further etcd of the same masters, with its own repository in the store.
type Secondary struct {
	Cluster, Etcd string
	Endpoints     []string
	// TLS is empty if the configuration names the files.
	TLS host.ClientTLS
}

// A File is a file, a directory or a symbolic link as it should be.
type File struct {
	Path         string
	Mode         fs.FileMode // with fs.ModeDir or fs.ModeSymlink
	Owner, Group string
	Content      []byte // the target of a link; nil for a file that should not exist
	Secret       bool   // the content is never shown
}

func directory(path string, mode fs.FileMode, owner, group string) File {
	return File{Path: path, Mode: fs.ModeDir | mode, Owner: owner, Group: group}
}

// Secret returns a file that only root can read.
func Secret(path string, content []byte) File {
	return File{Path: path, Mode: 0o600, Owner: "root", Group: "root", Content: content, Secret: true}
}

// Files returns what a machine needs for these answers, directories first. current is the text of its
// configuration, whose other settings and comments are kept.
func Files(a Answers, current []byte) ([]File, error) {
	if err := checkPaths(a); err != nil {
		return nil, err
	}
	text, err := editConfig(current, a)
	if err != nil {
		return nil, fmt.Errorf("change %s: %w", config.DefaultPath, err)
	}
	files := []File{
		directory(configDir, 0o750, "root", User), directory(credentialsDir, 0o700, "root", "root"),
		directory(stateDir, 0o700, User, User),
	}
	if dir := store.Directory(a.Store); dir != "" {
		files = append(files, directory(path.Clean(dir), 0o700, User, User))
	}
	if a.StoreCA != nil {
		files = append(files,
			File{Path: storeCAFile, Mode: 0o640, Owner: "root", Group: User, Content: a.StoreCA})
	}
	files = append(files, Secret(proxyFile, a.Proxy))
	return slices.Concat(files, credentials(a), a.Azure.files(), dropIns(a),
		[]File{{Path: config.DefaultPath, Mode: 0o640, Owner: "root", Group: User, Content: text}}), nil
}

// checkPaths rejects paths that a unit file cannot hold, and directories that the unit hides.
func checkPaths(a Answers) error {
	dir := store.Directory(a.Store)
	paths := []string{dir, a.TLS.CA, a.TLS.Cert, a.TLS.Key}
	for _, s := range a.Secondaries {
		paths = append(paths, s.TLS.CA, s.TLS.Cert, s.TLS.Key)
	}
	for _, p := range paths {
		if strings.ContainsFunc(p, func(r rune) bool { return r < ' ' || strings.ContainsRune(`"'\%`, r) }) {
			return fail.New(fail.Usage, fmt.Errorf("path %q cannot be used in a systemd unit", p),
				"use a path without quotes, backslashes and percent signs")
		}
	}
	if hidden := hiddenParent(dir); hidden != "" {
		return fail.New(fail.Usage, fmt.Errorf("stewardd cannot keep backups below %s", hidden),
			"use another directory, such as --store /var/backups/etcd")
	}
	return nil
}

// hiddenParent returns the directory above a path that the unit hides from the daemon; "" if there is none.
func hiddenParent(name string) string {
	for _, hidden := range []string{"/home", "/root", "/run", "/tmp", "/var/tmp", "/dev", configDir} {
		if strings.HasPrefix(path.Clean(name)+"/", hidden+"/") {
			return hidden
		}
	}
	return ""
}

// etcdFiles returns the names of etcd's credentials, each with its file.
func etcdFiles(t host.ClientTLS) [][2]string {
	all := [][2]string{{"etcd-ca", t.CA}, {"etcd-cert", t.Cert}, {"etcd-key", t.Key}}
	return slices.DeleteFunc(all, func(f [2]string) bool { return f[1] == "" })
}

func credentials(a Answers) (files []File) {
	if a.Keys != (config.S3Keys{}) {
		files = append(files, Secret(path.Join(credentialsDir, accessKeyName), []byte(a.Keys.ID+"\n")),
			Secret(path.Join(credentialsDir, secretKeyName), []byte(a.Keys.Secret+"\n")))
	}
	if a.Password != nil {
		files = append(files, Secret(path.Join(credentialsDir, passwordName), a.Password))
	}
	if a.LinkTLS {
		for _, f := range etcdFiles(a.TLS) {
			files = append(files, File{
				Path: path.Join(credentialsDir, f[0]), Mode: fs.ModeSymlink | 0o777, Owner: "root",
				Group: "root", Content: []byte(f[1]),
			})
		}
	}
	return files
}

// dropIns returns the changes of the shipped units, which know kubeadm's files, and no directory as a store.
func dropIns(a Answers) []File {
	var unit, service, watch string
	if dir := store.Directory(a.Store); dir != "" {
		unit = "[Unit]\nRequiresMountsFor=\"" + dir + "\"\n"
		service = "ReadWritePaths=\"" + dir + "\"\n"
	}
	kubeadm := conf.KubeadmCerts(conf.KubeadmCertDir).Admin
	if a.TLS.CA != kubeadm.CA || a.TLS.Cert != kubeadm.Cert || a.TLS.Key != kubeadm.Key {
		for _, f := range etcdFiles(a.TLS) {
			service += "LoadCredential=" + f[0] + ":" + f[1] + "\n"
			watch += "PathChanged=" + f[1] + "\n"
		}
	}
	for _, s := range a.Secondaries {
		for _, f := range etcdFiles(s.TLS) {
			service += "LoadCredential=" + f[0] + "." + s.Cluster + ":" + f[1] + "\n"
			line := "PathChanged=" + f[1] + "\n"
			if !strings.Contains(watch, line) { // the etcds often share their files
				watch += line
			}
		}
	}
	dropIn := func(path, section, lines string) File {
		f := File{Path: path, Mode: 0o644, Owner: "root", Group: "root"}
		if lines != "" {
			f.Content = []byte(header + section + lines)
		}
		return f
	}
	return []File{dropIn(serviceDropIn, unit+"[Service]\n", service), dropIn(watcherDropIn, "[Path]\n", watch)}
}
