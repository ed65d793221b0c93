package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
)

// part is a set of global flags that belong together. Every command accepts all of them, so that scripts can
// always pass the same ones. Its help shows those that it uses.
type part uint

const (
	everywhere    part = 1 << iota
	anyStore           // how an S3 store is reached
	anyEtcd            // how etcd is reached
	sealing            // recipients of encrypted backups
	opening            // identities that decrypt them
	asking             // --yes
	signatures         // whose backups are used
	whichEtcd          // which etcd of this machine is meant
	objectFormats      // -o also takes name, and the command writes YAML itself
	always             // shown by every command
	all           = everywhere | anyStore | anyEtcd | sealing | opening | asking | signatures | whichEtcd
	reading       = anyStore | opening | signatures
	rolling       = anyStore | anyEtcd | opening | asking
	changing      = anyStore | anyEtcd | sealing | asking
)

// furtherFormats continues the list of output formats in a message.
func (p part) furtherFormats() string {
	if p&objectFormats != 0 {
		return ", name"
	}
	return ""
}

var categories = map[part]string{
	anyStore: "S3", anyEtcd: "etcd", anyEtcd | whichEtcd: "etcd", sealing: "encryption",
	opening:    "encryption",
	everywhere: "everywhere", always: "everywhere", asking: "everywhere", signatures: "trust",
	sealing | signatures: "trust",
}

// setting is a global flag for a field of the configuration, and the environment variable with the same
// meaning.
type setting struct {
	flag, field, env string
	part             part
	usage            string
	kind             func(name, usage string, aliases ...string) cli.Flag
}

// settings are in the order of their parts. The names of etcd's flags are those of etcdctl, whose environment
// variables the configuration reads itself.
var settings = []setting{
	{
		"store", "store", "STEWARD_STORE", everywhere,
		"`URL` of the store: s3://bucket/prefix, a directory, or the name of a copy", textFlag,
	},
	{
		"s3-endpoint", "s3.endpoint", "STEWARD_S3_ENDPOINT", anyStore, "`URL` of an S3 server other than AWS",
		textFlag,
	},
	{"s3-region", "s3.region", "STEWARD_S3_REGION", anyStore, "`REGION` of the bucket", textFlag},
	{
		"s3-ca-file", "s3.ca_file", "STEWARD_S3_CA_FILE", anyStore,
		"`FILE` with the only authorities to trust for the S3 server", textFlag,
	},
	{
		"s3-profile", "s3.profile", "STEWARD_S3_PROFILE", anyStore,
		"`PROFILE` with the keys in the shared AWS files", textFlag,
	},
	{"s3-path-style", "s3.path_style", "", anyStore, "address buckets as endpoint/bucket", boolFlag},
	{
		"recipient", "encryption.recipients", "STEWARD_RECIPIENTS", sealing,
		"age public `KEY` to encrypt to; may be repeated", listFlag,
	},
	{
		"no-encryption", "encryption.none", "", sealing,
		"write backups that anyone with access to the store can read", boolFlag,
	},
	{
		"signing-key-file", "trust.key_file", "", sealing | signatures,
		"`FILE` with this machine's signing key, created on first use", textFlag,
	},
	{
		"endpoints", "cluster.endpoints", "", anyEtcd,
		"client `URLS` of etcd, separated by commas [$ETCDCTL_ENDPOINTS]", listFlag,
	},
	{
		"cacert", "cluster.tls.ca", "", anyEtcd,
		"`FILE` with etcd's certificate authorities [$ETCDCTL_CACERT]", textFlag,
	},
	{"cert", "cluster.tls.cert", "", anyEtcd, "`FILE` with the client certificate [$ETCDCTL_CERT]", textFlag},
	{
		"key", "cluster.tls.key", "", anyEtcd, "`FILE` with the client certificate's key [$ETCDCTL_KEY]",
		textFlag,
	},
	{
		"user", "cluster.username", "", anyEtcd,
		"user `NAME`, with the password from --password-file [$ETCDCTL_USER, $ETCDCTL_PASSWORD]", textFlag,
	},
	{"password-file", "cluster.password_file", "", anyEtcd, "`FILE` with the user's password", textFlag},
}

func textFlag(name, usage string, aliases ...string) cli.Flag {
	return &cli.StringFlag{Name: name, Usage: usage, Aliases: aliases}
}

func boolFlag(name, usage string, aliases ...string) cli.Flag {
	return &cli.BoolFlag{Name: name, Usage: usage, Aliases: aliases, DisableDefaultText: true}
}

// listFlag may be repeated, and each value may be a list with commas.
func listFlag(name, usage string, aliases ...string) cli.Flag {
	return &cli.GenericFlag{Name: name, Usage: usage, Aliases: aliases, Value: &words{}}
}

// globalFlags returns the flags that all commands accept. Those outside of shown are hidden.
func globalFlags(shown part) (flags []cli.Flag) {
	if shown != 0 {
		shown |= everywhere
	}
	add := func(p part, all ...cli.Flag) {
		category, hidden := categories[p], (shown|always)&p == 0
		for _, f := range all {
			switch f := f.(type) {
			case *cli.StringFlag:
				f.Category, f.Hidden = category, hidden
			case *cli.BoolFlag:
				f.Category, f.Hidden = category, hidden
			case *cli.GenericFlag:
				f.Category, f.Hidden = category, hidden
			}
			flags = append(flags, f)
		}
	}
	add(always,
		textFlag("config", "configuration `FILE` (default: "+config.DefaultPath+
			", if it exists) [$STEWARD_CONFIG]"),
		textFlag("cluster", "`NAME` of the cluster in the configuration and in the store [$STEWARD_CLUSTER]"),
		&cli.StringFlag{
			Name: "output", Aliases: []string{"o"}, Value: "table",
			Usage: "`FORMAT`: table, wide (all columns)" + shown.furtherFormats() + ", yaml or json",
		},
		&cli.GenericFlag{
			Name: "timeout", Value: new(seconds), DefaultText: "never",
			Usage: "give up after this `DURATION`, as in 30m; a number is in seconds",
		})
	add(anyEtcd|whichEtcd,
		textFlag("etcd", "`NAME` of the unit or pod of this machine's etcd, if there are several"))
	add(asking, boolFlag("yes", "do not ask for confirmation", "y"))
	add(signatures,
		listFlag("trust",
			"`PIN` of another host whose backups are used, as in \"m1 ed25519:...\"; may be repeated"),
		textFlag("allow-unsigned", "accept unsigned and untrusted backups, recording the `REASON`"))
	add(opening, listFlag("identity", "`FILE` with an age identity; may be repeated [$STEWARD_IDENTITY]"))
	for _, s := range settings {
		usage := s.usage
		if s.env != "" {
			usage += " [$" + s.env + "]"
		}
		add(s.part, s.kind(s.flag, usage))
	}
	return flags
}

// words is the value of a listFlag.
type words []string

// Set implements flag.Value.
func (w *words) Set(text string) error {
	for s := range strings.SplitSeq(text, ",") {
		if s = strings.TrimSpace(s); s == "" {
			return errors.New("empty value")
		}
		*w = append(*w, s)
	}
	return nil
}

// String implements flag.Value.
func (w *words) String() string { return strings.Join(*w, ",") }

func (c *call) words(flag string) []string {
	if w, ok := c.Generic(flag).(*words); ok && w != nil {
		return *w
	}
	return nil
}

// value returns a global flag's value as text, or that of its environment variable; "" if neither is set.
func (c *call) value(flag, env string) string {
	switch {
	case !c.IsSet(flag) && env == "":
		return ""
	case !c.IsSet(flag):
		return os.Getenv(env)
	}
	return fmt.Sprint(c.Generic(flag))
}

// wrongFlag replaces the flag parser's error for an unknown flag by one with a suggestion.
func wrongFlag(c *cli.Context, err error) error {
	hint := c.Command.HelpName + " --help"
	if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok {
		name = strings.TrimLeft(name, "-")
		var names []string
		for _, f := range c.Command.VisibleFlags() {
			names = append(names, f.Names()...)
		}
		if best := resembling(name, names); best != "" {
			hint = fmt.Sprintf("did you mean --%s? `%s` lists all flags", best, hint)
		}
		err = fmt.Errorf("`%s` has no flag --%s", c.Command.HelpName, name)
	}
	return fail.New(fail.Usage, err, hint)
}
