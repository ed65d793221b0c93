package command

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
	Everywhere    part = 1 << iota
	AnyStore           // how an S3 store is reached
	anyEtcd            // how etcd is reached
	sealing            // recipients of encrypted backups
	opening            // identities that decrypt them
	asking             // --yes
	signatures         // whose backups are used
	whichEtcd          // which etcd of this machine is meant
	objectFormats      // -o also takes name, and the command writes YAML itself
	always             // shown by every command
	AllGroups     = Everywhere | AnyStore | anyEtcd | sealing | opening | asking | signatures | whichEtcd
	reading       = AnyStore | opening | signatures
	rolling       = AnyStore | anyEtcd | opening | asking
	changing      = AnyStore | anyEtcd | sealing | asking
)

// furtherFormats continues the list of output formats in a message.
func (p part) furtherFormats() string {
	if p&objectFormats != 0 {
		return ", name"
	}
	return ""
}

var categories = map[part]string{
	AnyStore: "S3", anyEtcd: "etcd", anyEtcd | whichEtcd: "etcd", sealing: "encryption",
	opening:    "encryption",
	Everywhere: "everywhere", always: "everywhere", asking: "everywhere", signatures: "trust",
	sealing | signatures: "trust",
}

// setting is a global flag for a field of the configuration, and the environment variable with the same
// meaning.
type setting struct {
	Flag, field, env string
	Groups           part
	usage            string
	kind             func(name, usage string, aliases ...string) cli.Flag
}

// Settings are in the order of their parts. The names of etcd's flags are those of etcdctl, whose environment
// variables the configuration reads itself.
var Settings = []setting{
	{
		"store", "store", "STEWARD_STORE", Everywhere,
		"`URL` of the store: s3://bucket/prefix, a directory, or the name of a copy", TextFlag,
	},
	{
		"s3-endpoint", "s3.endpoint", "STEWARD_S3_ENDPOINT", AnyStore, "`URL` of an S3 server other than AWS",
		TextFlag,
	},
	{"s3-region", "s3.region", "STEWARD_S3_REGION", AnyStore, "`REGION` of the bucket", TextFlag},
	{
		"s3-ca-file", "s3.ca_file", "STEWARD_S3_CA_FILE", AnyStore,
		"`FILE` with the only authorities to trust for the S3 server", TextFlag,
	},
	{
		"s3-profile", "s3.profile", "STEWARD_S3_PROFILE", AnyStore,
		"`PROFILE` with the keys in the shared AWS files", TextFlag,
	},
	{"s3-path-style", "s3.path_style", "", AnyStore, "address buckets as endpoint/bucket", BoolFlag},
	{
		"recipient", "encryption.recipients", "STEWARD_RECIPIENTS", sealing,
		"age public `KEY` to encrypt to; may be repeated", ListFlag,
	},
	{
		"no-encryption", "encryption.none", "", sealing,
		"write backups that anyone with access to the store can read", BoolFlag,
	},
	{
		"signing-key-file", "trust.key_file", "", sealing | signatures,
		"`FILE` with this machine's signing key, created on first use", TextFlag,
	},
	{
		"endpoints", "cluster.endpoints", "", anyEtcd,
		"client `URLS` of etcd, separated by commas [$ETCDCTL_ENDPOINTS]", ListFlag,
	},
	{
		"cacert", "cluster.tls.ca", "", anyEtcd,
		"`FILE` with etcd's certificate authorities [$ETCDCTL_CACERT]", TextFlag,
	},
	{"cert", "cluster.tls.cert", "", anyEtcd, "`FILE` with the client certificate [$ETCDCTL_CERT]", TextFlag},
	{
		"key", "cluster.tls.key", "", anyEtcd, "`FILE` with the client certificate's key [$ETCDCTL_KEY]",
		TextFlag,
	},
	{
		"user", "cluster.username", "", anyEtcd,
		"user `NAME`, with the password from --password-file [$ETCDCTL_USER, $ETCDCTL_PASSWORD]", TextFlag,
	},
	{"password-file", "cluster.password_file", "", anyEtcd, "`FILE` with the user's password", TextFlag},
}

func TextFlag(name, usage string, aliases ...string) cli.Flag {
	return &cli.StringFlag{Name: name, Usage: usage, Aliases: aliases}
}

func BoolFlag(name, usage string, aliases ...string) cli.Flag {
	return &cli.BoolFlag{Name: name, Usage: usage, Aliases: aliases, DisableDefaultText: true}
}

// ListFlag may be repeated, and each value may be a list with commas.
func ListFlag(name, usage string, aliases ...string) cli.Flag {
	return &cli.GenericFlag{Name: name, Usage: usage, Aliases: aliases, Value: &words{}}
}

// GlobalFlags returns the flags that all commands accept. Those outside of shown are hidden.
func GlobalFlags(shown part) (flags []cli.Flag) {
	if shown != 0 {
		shown |= Everywhere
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
		TextFlag("config", "configuration `FILE` (default: "+config.DefaultPath+
			", if it exists) [$STEWARD_CONFIG]"),
		TextFlag("cluster", "`NAME` of the cluster in the configuration and in the store [$STEWARD_CLUSTER]"),
		&cli.StringFlag{
			Name: "output", Aliases: []string{"o"}, Value: "table",
			Usage: "`FORMAT`: table, wide (all columns)" + shown.furtherFormats() + ", yaml or json",
		},
		&cli.GenericFlag{
			Name: "timeout", Value: new(Seconds), DefaultText: "never",
			Usage: "give up after this `DURATION`, as in 30m; a number is in seconds",
		})
	add(anyEtcd|whichEtcd,
		TextFlag("etcd", "`NAME` of the unit or pod of this machine's etcd, if there are several"))
	add(asking, BoolFlag("yes", "do not ask for confirmation", "y"))
	add(signatures,
		ListFlag("trust",
			"`PIN` of another host whose backups are used, as in \"m1 ed25519:...\"; may be repeated"),
		TextFlag("allow-unsigned", "accept unsigned and untrusted backups, recording the `REASON`"))
	add(opening, ListFlag("identity", "`FILE` with an age identity; may be repeated [$STEWARD_IDENTITY]"))
	for _, s := range Settings {
		usage := s.usage
		if s.env != "" {
			usage += " [$" + s.env + "]"
		}
		add(s.Groups, s.kind(s.Flag, usage))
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

func (c *Call) Words(flag string) []string {
	if w, ok := c.Generic(flag).(*words); ok && w != nil {
		return *w
	}
	return nil
}

// FlagOrEnv returns a global flag's value as text, or that of its environment variable; "" if neither is set.
func (c *Call) FlagOrEnv(flag, env string) string {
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
		if best := Resembling(name, names); best != "" {
			hint = fmt.Sprintf("did you mean --%s? `%s` lists all flags", best, hint)
		}
		err = fmt.Errorf("`%s` has no flag --%s", c.Command.HelpName, name)
	}
	return fail.New(fail.Usage, err, hint)
}

// KeepFlags override fields of the configured retention.
var KeepFlags = []struct{ Flag, field, Usage string }{
	{"keep-last", "last", "keep this `NUMBER` of the newest backups"},
	{"keep-hourly", "hourly", "keep the newest backup of each of the last `N` hours that have one"},
	{"keep-daily", "daily", "keep the newest backup of each of the last `N` days that have one"},
	{"keep-weekly", "weekly", "keep the newest backup of each of the last `N` ISO weeks that have one"},
	{"keep-monthly", "monthly", "keep the newest backup of each of the last `N` months that have one"},
	{"keep-within", "within", "keep all backups younger than this `DURATION`, as in 14d"},
	{"keep-any-moment", "any_moment", "keep what any moment of the last `DURATION` needs, as in 72h"},
}

func DryRunFlag() cli.Flag { return BoolFlag("dry-run", "show what would be done, and change nothing") }
