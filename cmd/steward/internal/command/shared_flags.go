package command

import (
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
)

// Groups is a set of groups of shared flags. Every command accepts all but the optional ones, so that
// scripts can always pass the same ones. Its help shows those that it uses.
type Groups uint

// The groups of shared flags.
const (
	Store         Groups = 1 << iota // how the store is reached
	Etcd                             // how etcd is reached; without it, the configuration detects no etcd
	WhichEtcd                        // only which etcd of this machine is meant
	Sealing                          // recipients of encrypted backups
	Opening                          // identities that decrypt them
	Signatures                       // whose backups are used
	Asking                           // --yes
	ObjectFormats                    // -o also takes name, and the command writes YAML itself
	Spool                            // --spool-dir
	State                            // --state-dir
	DryRun                           // --dry-run
	Restoring                        // --accept-older-users
	Serving                          // --accept-deletions
	Azure                            // the help lists Azure's flags, which apply like those of Store
	unlisted                         // only the man page shows them
	general                          // used by every command

	Reading  = Store | Opening | Signatures
	Rolling  = Store | Etcd | Opening | Asking
	Changing = Store | Etcd | Sealing | Asking
	optional = Spool | State | DryRun | Restoring | Serving
)

// Shared has the values of the shared flags as they were typed. What applies, after the environment and the
// configuration, is in Session.Config and in methods such as ClusterName, EtcdName, SpoolDir and StateDir.
type Shared struct {
	Config, Cluster, Etcd, Output string
	Timeout                       time.Duration
	Yes, DryRun, OlderUsers       bool
	IgnoreUnverified, Deletions   bool
	SpoolDir, StateDir            string

	Store, S3Endpoint, S3Region, S3CAFile, S3Profile string
	S3SSE, S3KMSKey                                  string
	S3PathStyle, S3OldestVersions                    bool

	Azure config.Azure

	Recipients, Identities, Trust []string
	NoEncryption                  bool
	SigningKeyFile, AllowUnsigned string

	Endpoints                             []string
	CACert, Cert, Key, User, PasswordFile string
	DialTimeout                           time.Duration
}

func (f *Flag) in(g Groups) *Flag {
	f.groups = g
	return f
}

func (f *Flag) carriedTo(g Groups) *Flag {
	f.carried = g
	return f
}

func (f *Flag) orEnv(name string) *Flag {
	f.env = name
	return f
}

// carriedIn puts flags into groups, and into the hints whose commands use one of those.
func carriedIn(g Groups, flags ...*Flag) []*Flag {
	for _, f := range flags {
		f.in(g).carriedTo(g)
	}
	return flags
}

const outputUsage = "`FORMAT`: table, wide (all columns), yaml or json"

func (s *Shared) flags() []*Flag {
	return slices.Concat([]*Flag{
		Bool(&s.DryRun, "dry-run", "show what would be done, and change nothing").in(DryRun),
		Bool(&s.OlderUsers, AcceptUsersFlag[2:], "restore a point whose users or passwords were changed after its snapshot").
			Sets("restore.accept_older_users").in(Restoring),
		Bool(&s.Deletions, AcceptDeletionsFlag[2:], "restore a point at which Kubernetes goes on to delete volumes").
			in(Serving),
		String(&s.SpoolDir, "spool-dir", "`DIR` for temporary files, with room for the database").
			DefaultText("from the configuration").in(Spool).EmptyIsUnset(),
		String(&s.StateDir, "state-dir", "`DIR` for journals and codes of plans, which only root can change").
			DefaultText(DefaultState).orEnv(stateVariable).in(State).carriedTo(State),
		String(&s.Config, "config", "`FILE` with the configuration, or a recovery card").DefaultText(config.DefaultPath + ", if it exists").
			orEnv("STEWARD_CONFIG").ifEmpty(emptyUnsetIfHarmless).in(general).carriedTo(Store | Etcd | Opening),
		String(&s.Cluster, "cluster", "`NAME` of the cluster in the configuration and in the store").
			orEnv("STEWARD_CLUSTER").ifEmpty(emptyUnsetIfHarmless).in(general).carriedTo(Store | Etcd | Opening),
		String(&s.Output, "output", outputUsage).Alias("o").in(general),
		Duration(&s.Timeout, "timeout", "give up after this `DURATION`, as in 30m; a number is in seconds").
			DefaultText("never").in(general),
		String(&s.Etcd, "etcd", "`NAME` of the unit or pod of this machine's etcd, if there are several").
			in(Etcd | WhichEtcd).carriedTo(Etcd | WhichEtcd | Store),
		Bool(&s.Yes, "yes", "do not ask for confirmation").Alias("y").in(Asking),
		String(&s.Store, "store", "`URL` of the store: s3://bucket/prefix, az://container/prefix, a directory, or a copy's name").
			Sets("store").orEnv("STEWARD_STORE").in(general).carriedTo(Store),
		Duration(&s.DialTimeout, "dial-timeout", "`DURATION` allowed to connect to etcd [$ETCDCTL_DIAL_TIMEOUT]").
			Sets("cluster.dial_timeout").EmptyIsUnset().in(unlisted).carriedTo(Etcd),
	}, s.s3Flags(), s.azureFlags(), s.keyFlags(), s.etcdFlags())
}

func (s *Shared) s3Flags() []*Flag {
	return carriedIn(Store,
		String(&s.S3Endpoint, "s3-endpoint", "`URL` of an S3 server other than AWS").
			Sets("s3.endpoint").orEnv("STEWARD_S3_ENDPOINT").EmptyIsUnset(),
		String(&s.S3Region, "s3-region", "`REGION` of the bucket").
			Sets("s3.region").orEnv("STEWARD_S3_REGION").MayBeEmpty(),
		String(&s.S3CAFile, "s3-ca-file", "`FILE` with the only authorities to trust for the S3 server").
			Sets("s3.ca_file").orEnv("STEWARD_S3_CA_FILE").MayBeEmpty(),
		String(&s.S3Profile, "s3-profile", "`PROFILE` with the keys in the shared AWS files").
			Sets("s3.profile").orEnv("STEWARD_S3_PROFILE").MayBeEmpty(),
		Bool(&s.S3PathStyle, "s3-path-style", "address buckets as endpoint/bucket").Sets("s3.path_style"),
		String(&s.S3SSE, "s3-sse", "server-side encryption `MODE`: AES256, aws:kms or aws:kms:dsse").
			Sets("s3.sse").orEnv("STEWARD_S3_SSE").EmptyIsUnset(),
		String(&s.S3KMSKey, "s3-kms-key", "ID, ARN or alias of the `KEY` for aws:kms").
			Sets("s3.kms_key").orEnv("STEWARD_S3_KMS_KEY").EmptyIsUnset(),
		Bool(&s.S3OldestVersions, "s3-oldest-versions", "read backups as they were before any overwrite or deletion"))
}

func (s *Shared) keyFlags() []*Flag {
	return []*Flag{
		List(&s.Identities, "identity", "`FILE` with an age identity; may be repeated").
			orEnv("STEWARD_IDENTITY").in(Opening).carriedTo(Opening),
		List(&s.Trust, "trust",
			"`PIN` of another host whose backups are used, as in \"m1 ed25519:...\"; may be repeated").
			in(Signatures).carriedTo(Signatures),
		String(&s.AllowUnsigned, "allow-unsigned", "accept unsigned and untrusted backups, recording the `REASON`").
			in(Signatures),
		Bool(&s.IgnoreUnverified, "ignore-unverified", "restore despite revocations that cannot be verified").
			in(Signatures),
		List(&s.Recipients, "recipient", "age public `KEY` to encrypt to; may be repeated").
			Sets("encryption.recipients").orEnv("STEWARD_RECIPIENTS").in(Sealing),
		Bool(&s.NoEncryption, "no-encryption", "write backups that anyone with access to the store can read").
			Sets("encryption.none").in(Sealing),
		String(&s.SigningKeyFile, "signing-key-file", "`FILE` with this machine's signing key, created on first use").
			Sets("trust.key_file").in(Sealing | Signatures).carriedTo(Sealing | Signatures),
	}
}

// etcdFlags have the names of etcdctl's, whose environment variables the configuration reads itself.
func (s *Shared) etcdFlags() []*Flag {
	return carriedIn(Etcd,
		List(&s.Endpoints, "endpoints", "client `URLS` of etcd, separated by commas [$ETCDCTL_ENDPOINTS]").
			Sets("cluster.endpoints"),
		String(&s.CACert, "cacert", "`FILE` with etcd's certificate authorities [$ETCDCTL_CACERT]").
			Sets("cluster.tls.ca").MayBeEmpty(),
		String(&s.Cert, "cert", "`FILE` with the client certificate [$ETCDCTL_CERT]").
			Sets("cluster.tls.cert").MayBeEmpty(),
		String(&s.Key, "key", "`FILE` with the client certificate's key [$ETCDCTL_KEY]").
			Sets("cluster.tls.key").MayBeEmpty(),
		String(&s.User, "user", "user `NAME`, with the password from --password-file [$ETCDCTL_USER, $ETCDCTL_PASSWORD]").
			Sets("cluster.username").MayBeEmpty(),
		String(&s.PasswordFile, "password-file", "`FILE` with the user's password").
			Sets("cluster.password_file").MayBeEmpty())
}

// Settings returns the shared flags that override fields of the configuration.
func (s *Shared) Settings() []Variable {
	return Variables(slices.DeleteFunc(s.flags(), func(f *Flag) bool { return f.field == "" }))
}

func (s *Shared) azureFlags() []*Flag {
	a := &s.Azure
	flags := carriedIn(Store,
		String(&a.Account, "azure-account", "`NAME` of the storage account of an az:// store").
			Sets("azure.account").orEnv("STEWARD_AZURE_ACCOUNT").EmptyIsUnset(),
		String(&a.Endpoint, "azure-endpoint", "`URL` of the blob service, outside Azure's public cloud").
			Sets("azure.endpoint").orEnv("STEWARD_AZURE_ENDPOINT").EmptyIsUnset(),
		String(&a.KeyFile, "azure-key-file", "`FILE` with the account's key or connection string").
			Sets("azure.key_file").orEnv("STEWARD_AZURE_KEY_FILE").EmptyIsUnset(),
		String(&a.SASTokenFile, "azure-sas-token-file", "`FILE` with a SAS token or SAS URL").
			Sets("azure.sas_token_file").orEnv("STEWARD_AZURE_SAS_TOKEN_FILE").EmptyIsUnset(),
		String(&a.Identity, "azure-identity", "`KIND` of identity to log in with: workload or managed").
			Sets("azure.identity").orEnv("STEWARD_AZURE_IDENTITY").EmptyIsUnset(),
		String(&a.ClientID, "azure-client-id", "client `ID` of that identity").
			Sets("azure.client_id").orEnv("STEWARD_AZURE_CLIENT_ID").EmptyIsUnset())
	for _, f := range flags {
		f.in(Azure) // the pages of other commands have no room left on a screen
	}
	return flags
}

// checkAzureFlags refuses a flag that would be ignored. Besides the store, an argument such as that of --to
// or --from-file can be in Azure.
func (c *Call) checkAzureFlags(cfg *config.Config) error {
	named := append([]string{cfg.Store}, c.Arguments...)
	for f := range c.given {
		named = append(named, f.value.String())
	}
	inAzure := func(url string) bool { return store.AbilitiesOfURL(url).Settings == store.AzureBlock }
	showsThem := c.spec.fullName() == "steward config show" // as a hint about a copy's destination does
	if cfg.Store == "" || showsThem || slices.ContainsFunc(named, inAzure) {
		return nil
	}
	for _, f := range c.spec.accepted {
		if c.given[f] && strings.HasPrefix(f.field, "azure.") {
			return c.Usage("--%s needs an az:// store, not %s", f.Name(), cfg.Store)
		}
	}
	return nil
}
