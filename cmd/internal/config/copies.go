package config

import (
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/store"
	"etcd-steward/internal/input"
)

// defaultCopy is the name of a single copy without one.
const defaultCopy = "second"

// Copy is another store that stewardd fills from the first one.
type Copy struct {
	// Its name for `--store` and `--to`; required if there are several.
	Name string `yaml:"name"`
	// A bucket, a container or a directory. Required.
	Store string `yaml:"store"`
	// The same keys as the first store's `s3`; none is inherited.
	S3 S3 `yaml:"s3"`
	// The same keys as the first store's `azure`; none is inherited.
	Azure Azure `yaml:"azure"`
	// When to copy.
	Schedule string `yaml:"schedule"`
	// When to apply each cluster's retention to the copy.
	Prune string `yaml:"prune"`

	config *Config // that contains it
	at     string  // its field path: copies[0]
}

// copyName is also valid in the name of a job and of a credential. No URL of a store matches it.
var copyName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,31}$`)

// maxCopies keeps the jobs of a daemon within the bounds of its report.
const maxCopies = 4

// StoreConfig returns the configuration for store.Open. It reads the S3 keys.
func (cp *Copy) StoreConfig() (store.Config, error) {
	return cp.config.storeConfig(cp.Store, cp.S3, cp.Azure, cp.at)
}

// Schedules returns when a cluster's backups are copied, and when the copy is pruned.
func (cp *Copy) Schedules(cl *Cluster) (copying, pruning input.Schedule) {
	return cl.parseSchedule(cp.Schedule), cl.parseSchedule(cp.Prune)
}

// LagLimit returns how long an object can be missing from the copy: two intervals of its schedule, or two
// days if another host copies.
func (cp *Copy) LagLimit(cl *Cluster) time.Duration {
	if due, _ := cp.Schedules(cl); !due.IsNever() {
		return 2 * due.MaxInterval(time.Now())
	}
	return 48 * time.Hour
}

// stores are the first store and its copies.
type stores struct{ *Config }

// Stores returns the first store and its copies.
func (c *Config) Stores() stores { return stores{c} }

// Spares returns the copies that a command consults besides the store: none if a flag or a variable has
// chosen the store, or says how to reach it.
func (c stores) Spares() []Copy {
	if c.oldest {
		return nil
	}
	for path, o := range c.origins {
		if (path == "store" || isAccess(path)) &&
			(o.Kind == originFlag || o.Kind == originEnvironment) {
			return nil
		}
	}
	return c.Copies
}

// Using returns the configuration as if --store had named copies.First or a copy. Any other name is a bug.
func (c stores) Using(name string) *Config {
	return c.Copies[0].config.Stores().using(Flag{Name: "--store", Value: name})
}

// OtherStores returns the names of the configured stores except the one in use; none if that was given as a
// URL.
func (c stores) OtherStores() (names []string) {
	if len(c.Copies) == 0 || c.Copies[0].config.origin("store").Kind != originFile {
		return nil
	}
	if c.copyInUse != "" {
		names = append(names, copies.First)
	}
	for _, cp := range c.Copies {
		if cp.Name != c.copyInUse {
			names = append(names, cp.Name)
		}
	}
	return names
}

// CopyInUse returns the name of the copy that was chosen as the store; "" if none was.
func (c stores) CopyInUse() string { return c.copyInUse }

// firstOfCopy returns the first store's URL in its normal form if a copy is in use, and otherwise "".
func (c stores) firstOfCopy() string {
	if c.copyInUse == "" {
		return ""
	}
	first := c.Copies[0].config.Store
	if dir := store.Directory(first); dir != "" {
		return (&url.URL{Scheme: "file", Path: dir}).String()
	}
	return strings.TrimRight(first, "/")
}

// NamedStore returns the configuration of copies.First or of a copy, and whether the name is one of them.
func (c stores) NamedStore(name string) (sc store.Config, known bool, err error) {
	if i := c.findCopy(name); i >= 0 {
		sc, err = c.Copies[i].StoreConfig()
		return sc, true, err
	}
	if name != copies.First || len(c.Copies) == 0 {
		return sc, false, nil
	}
	sc, err = c.Copies[0].config.StoreConfig()
	return sc, true, err
}

func (c stores) findCopy(name string) int {
	return slices.IndexFunc(c.Copies, func(cp Copy) bool { return cp.Name == name })
}

// nameCopies sets the names and paths of the copies.
func (r *resolver) nameCopies() {
	for i := range r.Copies {
		cp := &r.Copies[i]
		cp.config, cp.at = r.Config, index("copies", i)
		if cp.Name == "" && len(r.Copies) == 1 {
			cp.Name = defaultCopy
		}
	}
}

// divertFlags returns the flags without one that has the name of a store instead of a URL, and that one. The
// S3 flags then apply to the store of that name.
func (r *resolver) divertFlags() (rest []Flag, named Flag, err error) {
	rest = slices.Clone(r.opts.Flags)
	i := slices.IndexFunc(rest, func(f Flag) bool { return f.Field == "store" })
	if i < 0 || len(r.Copies) == 0 || !copyName.MatchString(rest[i].Value) {
		return rest, Flag{}, nil
	}
	named = rest[i]
	rest = slices.Delete(rest, i, i+1)
	if named.Value == copies.First {
		return rest, named, nil
	}
	at := r.Stores().findCopy(named.Value)
	if at < 0 {
		names := []string{copies.First}
		for _, cp := range r.Copies {
			names = append(names, cp.Name)
		}
		return nil, named, fmt.Errorf(
			"%s: unknown store %q: want a URL, or one of %s; a directory is ./%[2]s",
			named.Name, named.Value, strings.Join(names, ", "))
	}
	for i, f := range rest {
		if isAccess(f.Field) {
			rest[i].Field = join(r.Copies[at].at, f.Field)
		}
	}
	return rest, named, nil
}

// using returns the configuration with the store that a flag names. Its copies keep the original one.
func (c stores) using(named Flag) *Config {
	if named.Value == "" {
		return c.Config
	}
	out := *c.Config
	out.origins = maps.Clone(c.origins)
	out.origins["store"] = named.origin()
	if named.Value == copies.First {
		return &out
	}
	cp := c.Copies[c.findCopy(named.Value)]
	out.Store, out.S3, out.Azure, out.copyInUse = cp.Store, cp.S3, cp.Azure, cp.Name
	maps.DeleteFunc(out.origins, func(path string, _ Origin) bool { return isAccess(path) })
	for path, o := range c.origins {
		if field, ok := strings.CutPrefix(path, cp.at+"."); ok && isAccess(field) {
			out.origins[field] = o
		}
	}
	return &out
}

// isAccess reports whether a path is, or is in, a block that says how to reach a store.
func isAccess(path string) bool {
	block, _, _ := strings.Cut(path, ".")
	return block == string(store.S3Block) || block == string(store.AzureBlock)
}

// copyCredentials returns the names that a credential has for the copy that a field belongs to. The first
// store's own are never among them: its keys must not be sent to another server.
func (r *resolver) copyCredentials(path, name string) []string {
	for i, cp := range r.Copies {
		switch {
		case !strings.HasPrefix(path, cp.at+"."+string(store.AbilitiesOfURL(cp.Store).Settings)+"."):
		case cp.S3.Profile != "" && !strings.HasSuffix(path, ".ca_file"):
		case i == 0:
			return []string{name + "." + cp.Name, name}
		default:
			return []string{name + "." + cp.Name}
		}
	}
	return nil
}

func (c *checker) checkCopies() {
	if len(c.Copies) > maxCopies {
		c.reject("copies", "%d copies: at most %d are supported", len(c.Copies), maxCopies)
	}
	places := map[[2]string]bool{placeOf(c.Store, c.Stores().Server()): true}
	for i, cp := range c.Copies {
		switch {
		case cp.Name == "":
			c.reject(cp.at+".name", "required when there are several copies")
		case !copyName.MatchString(cp.Name) || cp.Name == copies.First:
			c.reject(cp.at+".name", "invalid name %q: want 1 to 32 of a-z, 0-9 and -, other than %q", cp.Name,
				copies.First)
		case c.Stores().findCopy(cp.Name) != i:
			c.reject(cp.at+".name", "duplicate name %q", cp.Name)
		}
		switch place := placeOf(cp.Store, cp.Server()); {
		case cp.Store == "":
			c.reject(cp.at+".store", "required: s3://bucket/prefix, az://container/prefix, or the absolute path of a directory")
		case places[place] && c.Stores().Spares() != nil: // --store can be the URL of a copy
			c.reject(cp.at+".store", "%s is already the first store or another copy", cp.Store)
		default:
			places[place] = true
		}
		c.checkStore(cp.at, cp.Store)
		c.checkS3(cp.at+".s3", cp.S3)
		c.checkAzure(cp.at+".azure", cp.Azure)
		for field, text := range map[string]string{"schedule": cp.Schedule, "prune": cp.Prune} {
			if _, err := input.ParseSchedule(text, time.UTC); err != nil {
				c.reject(join(cp.at, field), "%v", err)
			}
		}
	}
}

// placeOf returns equal values for the usual ways to write one store.
func placeOf(text, server string) [2]string {
	if dir := store.Directory(text); dir != "" {
		return [2]string{dir}
	}
	return [2]string{strings.TrimRight(text, "/"), strings.TrimRight(server, "/")}
}

// secretFiles returns the files with the keys, of the block at a path.
func (s S3) secretFiles(at string) []secretFile {
	return []secretFile{
		{field: at + ".access_key_id_file", path: s.AccessKeyIDFile},
		{field: at + ".secret_access_key_file", path: s.SecretAccessKeyFile},
		{field: at + ".session_token_file", path: s.SessionTokenFile},
	}
}
