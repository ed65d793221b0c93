package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/input"
)

// Flag is a value from the command line. Field is a path such as store or s3.endpoint. Paths that begin with
// "cluster." belong to the cluster that Options.Cluster names.
type Flag struct {
	Name  string // --endpoints, or Variable and its name
	Field string
	Value string // lists are separated by commas
}

// Variable is the prefix of a Flag's Name that stands for an environment variable.
const Variable = "environment "

func (f Flag) origin() Origin {
	if name, ok := strings.CutPrefix(f.Name, Variable); ok {
		return Origin{Kind: originEnvironment, Name: name}
	}
	return Origin{Kind: originFlag, Name: f.Name}
}

// Options say where values may come from. The order of precedence is: flags, environment, file, credentials,
// detection, defaults.
type Options struct {
	// Path is the file; "" reads none. With Optional, it may be missing.
	Path     string
	Optional bool
	Flags    []Flag
	// Card is a recovery card. It stands in for an optional file that is missing, and must fit any other.
	Card []byte
	// TakesCard allows a recovery card at Path.
	TakesCard bool
	// AzureSecret stands in for the content of the file that a flag names as Azure's key or token.
	AzureSecret string
	// Keys and Login, which is USER:PASSWORD, are a person's. They count like AWS_ACCESS_KEY_ID and
	// ETCDCTL_USER, but no child process sees them.
	Keys  S3Keys
	Login string
	// text stands in for the content of the file.
	text []byte
	// Etcdctl honours etcdctl's variables: ETCDCTL_ENDPOINTS, _CACERT, _CERT, _KEY, _USER, _PASSWORD,
	// _DIAL_TIMEOUT.
	Etcdctl bool
	// Cluster is the cluster that flags and environment belong to; "" is the only one. Without clusters in
	// the file, one of this name is assumed.
	Cluster string
	// Etcd selects one of several etcds on this machine, and the cluster that it belongs to.
	Etcd string
	// BackedUp is the etcd of this machine that the only cluster's backups are of. See [Config.IsUndecided].
	BackedUp string
	// EmptyMachine says that Etcd is yet to be set up here. It then only selects a secondary cluster.
	EmptyMachine bool
	// NoEtcd is set by callers that never connect to etcd: detection is skipped.
	NoEtcd bool
	// AsksOnce makes [Cluster.Etcd] fail on a node of a distribution that has no etcd. A daemon keeps asking.
	AsksOnce bool
	// CheckEtcdLater leaves errors in the settings of a connection to [Cluster.Etcd].
	CheckEtcdLater bool
	// Rewrites is set by a caller that writes the flags into the file, and so can change the recipients.
	Rewrites bool
	// Root is the root directory for detection instead of /.
	Root string
	// LookupEnv replaces os.LookupEnv.
	LookupEnv func(string) (string, bool)
}

// S3Keys are those of an S3 account. Token is set for temporary ones.
type S3Keys struct{ ID, Secret, Token string }

// String hides the keys from logs and error messages.
func (S3Keys) String() string { return "(S3 keys)" }

// resolver fills a Config from the sources that its options allow.
type resolver struct {
	*Config
	opts Options
	// named is the flag that has the name of a store instead of a URL, if there is one.
	named    Flag
	detected *host.Machine // see machine
}

// Load reads the daemon's configuration from the file at path and from flags. etcdctl's variables apply only
// without a file. The result is complete: there is a store, a decision on encryption and at least one
// schedule, and no other user can read a file that holds a secret.
func Load(path string, flags ...Flag) (*Config, error) {
	c, err := Resolve(Options{Path: path, Flags: flags, Etcdctl: path == ""})
	if err != nil {
		return nil, err
	}
	if err := c.checkDaemon().err(); err != nil {
		next := hint.Plain("see steward.yaml.example for every field")
		if path == "" {
			next = hint.F("set --store and --recipient (`{steward identity new}` prints one); or name the file with --config, or write %s",
				DefaultPath)
		}
		return nil, fail.New(fail.Usage, err, next)
	}
	return c, c.checkSecrets()
}

// Resolve returns a checked configuration from all sources that opts allows. The store and encryption may
// still be missing: StoreConfig and Recipients return an error then.
func Resolve(opts Options) (*Config, error) {
	if opts.LookupEnv == nil {
		opts.LookupEnv = os.LookupEnv
	}
	c := &Config{sources: sources{origins: map[string]Origin{}}, lookup: opts.LookupEnv}
	c.ListenTLS.config, c.backedUp, c.root = c, opts.BackedUp, opts.Root
	c.azureSecret, c.keys = secret(opts.AzureSecret), opts.Keys
	r := &resolver{Config: c, opts: opts}
	if err := r.readFile(); err != nil {
		return nil, err
	}
	if err := r.fillDefaults(); err != nil {
		return nil, fail.New(fail.Usage, err, "")
	}
	if err := c.check(opts.CheckEtcdLater).err(); err != nil {
		return nil, fail.New(fail.Usage, err, "")
	}
	return c.Stores().using(r.named), nil
}

// ResolveText returns the configuration that a file with this text gives a command on an empty machine.
func ResolveText(name string, text []byte) (*Config, error) {
	return Resolve(Options{
		Path: name, text: append([]byte{}, text...), NoEtcd: true, Root: os.DevNull,
		LookupEnv: func(string) (string, bool) { return "", false },
	})
}

func (r *resolver) readFile() error {
	path := r.opts.Path
	if r.opts.text != nil {
		r.path = path
		return fail.New(fail.Usage, r.parse(r.opts.text), "")
	}
	if path == "" {
		return nil
	}
	f, err := input.Open(path)
	if errors.Is(err, os.ErrNotExist) && r.opts.Optional {
		if r.opts.Card != nil {
			return r.parseCard(r.opts.Card)
		}
		return nil
	}
	if errors.Is(err, os.ErrPermission) {
		return fail.New(fail.Usage, fmt.Errorf("read config: %w", err), "run the command as root")
	}
	if err != nil {
		return fail.New(fail.Usage, fmt.Errorf("read config: %w", err),
			"name the file with --config, or write "+DefaultPath)
	}
	defer func() { _ = f.Close() }()
	var text []byte
	if info, _ := f.Stat(); info != nil && info.Mode().IsRegular() { // the check of access refuses any other
		text, err = input.ReadAll(f, maxFile)
	}
	if err == nil && r.opts.TakesCard && IsCard(text) { // a card has no secrets, so its mode does not matter
		return r.parseCard(text)
	}
	// The open file is checked: its name may belong to another file by now.
	if err := checkConfigAccess(f); err != nil {
		return err
	}
	if errors.Is(err, input.ErrTooLarge) {
		return fail.New(fail.Usage, fmt.Errorf("config: %w", err), "")
	}
	if err != nil {
		return fmt.Errorf("config: %w", err)
	}
	r.path = path
	if err := r.parse(text); err != nil {
		return fail.New(fail.Usage, err, "")
	}
	return r.checkCard()
}

// fillDefaults applies every source but the file.
func (r *resolver) fillDefaults() error {
	if len(r.Clusters) == 0 {
		r.Clusters = []Cluster{{Name: r.opts.Cluster}}
	}
	for i := range r.Clusters {
		cl := &r.Clusters[i]
		cl.config, cl.at = r.Config, index("clusters", i)
		cl.fileUser = cl.Username
		if cl.Name == "" && len(r.Clusters) == 1 {
			cl.Name = DefaultCluster
		}
	}
	if err := r.selectCluster(); err != nil {
		return err
	}
	if r.opts.Etcdctl {
		if err := r.applyEtcdctl(); err != nil {
			return err
		}
	}
	r.nameCopies()
	r.rememberEncryption()
	flags, named, err := r.divertFlags()
	if err != nil {
		return err
	}
	r.named = named
	for _, f := range flags {
		value, err := r.flagValue(f)
		if err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		if err := r.override(f.Field, value, f.origin()); err != nil {
			return err
		}
	}
	r.respell()
	r.dropS3()
	r.dropRecipients()
	r.settleAzure("azure", &r.Azure)
	for i, cp := range r.Copies {
		r.settleAzure(cp.at+".azure", &r.Copies[i].Azure)
	}
	r.applyCredentials()
	if err := r.detect(); err != nil {
		return err
	}
	for i := range r.Clusters {
		r.settleConnection(&r.Clusters[i])
	}
	r.applyDefaults()
	return nil
}

func (r *resolver) applyDefaults() {
	spool := choosePath(r.serviceDir("CACHE_DIRECTORY"), "/var/cache/steward", "spool",
		r.userFile("XDG_CACHE_HOME", ".cache", "spool"))
	fallback := map[string]string{
		"clusters[].snapshot.spool": spool,
		"trust.key_file":            r.defaultKeyFile(),
		"trust.operator_key_file":   r.userFile("XDG_CONFIG_HOME", ".config", "operator-key"),
		"s3.path_style":             fmt.Sprint(r.S3.Endpoint != ""), // as backup/store does
	}
	for i, cp := range r.Copies {
		if !r.given(cp.at + ".s3.path_style") {
			r.Copies[i].S3.PathStyle = cp.S3.Endpoint != ""
		}
	}
	eachLeaf(reflect.ValueOf(r.Config).Elem(), "", func(path string, v reflect.Value) {
		text, ok := defaults[anyCluster(path)]
		if !ok {
			text, ok = fallback[anyCluster(path)]
		}
		if !ok || r.given(path) {
			return
		}
		if err := setLeaf(v, text); err != nil {
			panic("unreachable: default of " + path + ": " + err.Error())
		}
	})
}

// dropS3 removes the S3 settings of the file if a flag or variable names another kind of store, such as a
// copy of the repository. Beside Azure, those of flags and variables stay, for check to refuse.
func (r *resolver) dropS3() {
	can := store.AbilitiesOfURL(r.Store)
	if r.origin("store").Kind == originFile || !can.Mounted && can.Settings != store.AzureBlock {
		return
	}
	r.S3 = S3{}
	for path, o := range r.origins {
		if (path == "s3" || strings.HasPrefix(path, "s3.")) && (can.Mounted || o.Kind == originFile) {
			delete(r.origins, path)
		}
	}
}

// serviceDir returns the directory that systemd names in a variable, such as STATE_DIRECTORY; "" without one.
func (c *Config) serviceDir(variable string) string {
	dirs, _ := c.lookup(variable)
	return firstDir(dirs)
}

// StateDirectory returns this process's STATE_DIRECTORY, for callers without a configuration; "" without one.
func StateDirectory() string { return firstDir(os.Getenv("STATE_DIRECTORY")) }

// firstDir returns the first of the directories that systemd has joined with colons.
func firstDir(dirs string) string {
	dir, _, _ := strings.Cut(dirs, ":")
	return dir
}

// userFile returns the path of a file in the user's directory that an XDG variable names, by default inHome;
// "" without a home directory.
func (c *Config) userFile(variable, inHome, name string) string {
	dir, _ := c.lookup(variable)
	if !filepath.IsAbs(dir) {
		home, _ := c.lookup("HOME")
		if !filepath.IsAbs(home) {
			return ""
		}
		dir = filepath.Join(home, inHome)
	}
	return filepath.Join(dir, "steward", name)
}

// override sets one field from outside the file.
func (r *resolver) override(field, text string, from Origin) error {
	path := field
	if rest, ok := strings.CutPrefix(field, "cluster."); ok {
		chosen, err := r.Cluster(r.opts.Cluster)
		if err != nil {
			return fmt.Errorf("%s: %w", from, err)
		}
		path = join(chosen.at, rest)
	}
	found, err := false, error(nil)
	eachLeaf(reflect.ValueOf(r.Config).Elem(), "", func(p string, v reflect.Value) {
		if p == path {
			found, err = true, setLeaf(v, text)
		}
	})
	if !found {
		panic("unreachable: no field " + path)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", from, err)
	}
	r.origins[path] = from
	return nil
}

// respell gives the values of all sources the one spelling that comparisons and earlier releases expect.
// Invalid values stay as they were typed, for check to report.
func (c *Config) respell() {
	respellStore(&c.Store, &c.S3, &c.Azure)
	for i := range c.Copies {
		cp := &c.Copies[i]
		respellStore(&cp.Store, &cp.S3, &cp.Azure)
		respellSchedules(&cp.Schedule, &cp.Prune)
	}
	for i := range c.Clusters {
		cl := &c.Clusters[i]
		s := &cl.Snapshot
		respellSchedules(&s.Schedule, &s.Compact, &cl.Prune.Schedule, &cl.Verify.Schedule, &cl.Verify.Deep,
			&cl.Drill.Schedule, &cl.Defrag.Schedule)
		if zone, err := input.LoadZone(s.Timezone); err == nil {
			s.Timezone = zone.String()
		}
		s.Member = strings.ToLower(s.Member)
		cl.respellEndpoints()
	}
	c.Log.Level, c.Log.Format = strings.ToLower(c.Log.Level), strings.ToLower(c.Log.Format)
	if c.Log.Level == "warning" {
		c.Log.Level = "warn"
	}
}

func respellStore(url *string, s3 *S3, a *Azure) {
	a.Endpoint, a.Identity = address.ServerURL(a.Endpoint), strings.ToLower(a.Identity)
	*url, s3.Endpoint = address.LowerSchemes(*url), address.ServerURL(s3.Endpoint)
	s3.ObjectLock.Mode = strings.ToLower(s3.ObjectLock.Mode)
	s3.SSE = cmp.Or(sseSpellings[strings.ToLower(s3.SSE)], s3.SSE)
}

func respellSchedules(texts ...*string) {
	for _, text := range texts {
		if s, err := input.ParseSchedule(*text, time.UTC); err == nil {
			*text = s.String()
		}
	}
}
