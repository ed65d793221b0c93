package setup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/term"
)

// KitURLs are the notification and ping URLs of a node kit. They wait in root's state directory for setup,
// which every successor runs. When a kit is restored, nobody can tell yet whether the machine becomes a
// clone, whose pings would hide the death of the original.
type KitURLs struct {
	// Repository is the one that has the kit. A clone is set up with another.
	Repository repo.Identity `json:"repository"`
	// Credentials are those of [kit.Kit.TakeURLs].
	Credentials map[string][]byte `json:"credentials"`
}

const kitURLsFile = "kit-urls.json"

// KeepURLs leaves the URLs of a repository's kit for setup.
func KeepURLs(stateDir string, r *repo.Repo, credentials map[string][]byte) error {
	id, _ := r.Identity()
	return atomicfile.WriteState(stateDir, kitURLsFile, KitURLs{id, credentials})
}

// KeptURLs returns the URLs that wait for a setup with a repository, which is nil if it is new. It also
// reports whether a kit of that repository was read, since that may have had none.
func KeptURLs(stateDir string, r *repo.Repo) (credentials map[string][]byte, hasKit bool) {
	kept, err := atomicfile.ReadState[KitURLs](stateDir, kitURLsFile)
	if err != nil || r == nil {
		return nil, false
	}
	id, exists := r.Identity()
	if from := kept.Repository; !exists || id.Cluster != from.Cluster || !id.Created.Equal(from.Created) ||
		id.ClusterID != from.ClusterID {
		return nil, false
	}
	return kept.Credentials, true
}

// ForgetURLs removes what KeepURLs has written. The kit still has them.
func ForgetURLs(stateDir string) error {
	if err := os.Remove(filepath.Join(stateDir, kitURLsFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// kitsSearched bounds the kits that are downloaded in search of URLs.
const kitsSearched = 8

// FindURLs is for a master that has restored no kit, as after `kubeadm join`. It returns the URLs of the
// first kit that has any. The kit of the host named predecessor is first, then those of hosts that are no
// members, then the newest: each master can have a ping URL of its own.
func FindURLs(ctx context.Context, r *repo.Repo, ids []age.Identity, predecessor string, members []string,
) (map[string][]byte, error) {
	all := kit.StoreOf(r.Documents())
	hosts, first := all.Hosts(ctx)
	var found []*kit.Manifest
	for _, host := range hosts {
		if k, err := all.Choose(ctx, host, ""); err == nil { // else the host is revoked, or not trusted
			found = append(found, k)
		}
	}
	rank := func(k *kit.Manifest) int {
		return slices.Index([]bool{k.Host == predecessor, !slices.Contains(members, k.Host), true}, true)
	}
	slices.SortFunc(found,
		func(a, b *kit.Manifest) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(b.ID, a.ID)) })
	for _, k := range found[:min(len(found), kitsSearched)] {
		archive, err := all.Open(ctx, k, ids)
		var content *kit.Kit
		if err == nil {
			content, err = kit.Read(archive)
		}
		if err != nil {
			first = cmp.Or(first, err)
		} else if urls := content.TakeURLs(); len(urls) > 0 {
			return urls, nil
		}
	}
	return nil, first
}

// URLFiles returns the files that give the daemon some URLs. It leaves out each credential that has a file
// already, or that comes from another place.
func (m Machine) URLFiles(cfg *config.Config, credentials map[string][]byte) (files []File) {
	sources := cfg.URLSources(m.Root)
	for _, name := range slices.Sorted(maps.Keys(credentials)) {
		file := path.Join(credentialsDir, name)
		source, isLoaded := sources[name]
		_, err := os.Lstat(m.realPath(file))
		if !errors.Is(err, fs.ErrNotExist) || isLoaded && source != file {
			continue
		}
		if !isLoaded { // the unit knows only the first cluster's
			files = append(files, File{
				Path: path.Join(path.Dir(serviceDropIn), "50-"+name+".conf"), Mode: 0o644, Owner: "root", Group: "root",
				Content: []byte(header + "[Service]\nLoadCredential=" + name + ":" + file + "\nSetCredential=" + name + ":\\n\n"),
			})
		}
		files = append(files, Secret(file, credentials[name]))
	}
	return files
}

// LackingURLs returns the files in which the daemon looks for URLs, and finds none.
func (m Machine) LackingURLs(cfg *config.Config) (l Lacking) {
	sources := cfg.URLSources(m.Root)
	lacking := func(name string) string {
		if text, _ := conf.Tree(m.Root).Read(sources[name]); len(bytes.TrimSpace(text)) > 0 {
			return ""
		}
		return sources[name]
	}
	l.Notify = lacking(config.NotifyCredential)
	if _, hasOwn := sources[config.PingCredential+"."+cfg.Clusters[0].Name]; !hasOwn {
		l.Ping = lacking(config.PingCredential)
	}
	return l
}

// Lacking has the files that a person must fill; "" for one that has URLs.
type Lacking struct {
	Notify string `json:"notify,omitempty"`
	Ping   string `json:"ping,omitempty"`
}

// PrintItem adds the task to a checklist.
func (l Lacking) PrintItem(page *term.Page, host string) {
	var what, files []string
	for _, x := range [][2]string{{"NO NOTIFICATIONS", l.Notify}, {"NO PINGS", l.Ping}} {
		if x[1] != "" {
			what, files = append(what, x[0]), append(files, x[1])
		}
	}
	if len(files) > 0 {
		page.Line("[ ] %s sends %s. Write their URLs there:", host, strings.Join(what, " and "))
	}
	for _, file := range files {
		page.Line("      %s", hint.F("(umask 077; editor %s)", file))
	}
}
