package command

import (
	"slices"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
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

// setting declares a flag whose value is read from the session's line, and so needs no variable.
func setting[T any](declare func(*T, string, string) *Flag, of session.Setting, usage string) *Flag {
	f := declare(new(T), of.Flag, usage).Sets(of.Field)
	f.isSetting = true
	return f
}

const outputUsage = "`FORMAT`: table, wide (all columns), yaml or json"

func sharedFlags(s *session.Flags) []*Flag {
	return slices.Concat([]*Flag{
		Bool(&s.DryRun, "dry-run", "show what would be done, and change nothing").in(DryRun),
		Bool(&s.OlderUsers, session.AcceptUsersFlag[2:], "restore a point whose users or passwords were changed after its snapshot").
			Sets("restore.accept_older_users").in(Restoring),
		Bool(&s.Deletions, session.AcceptDeletionsFlag[2:], "restore a point at which Kubernetes goes on to delete volumes").
			in(Serving),
		String(&s.SpoolDir, "spool-dir", "`DIR` for temporary files, with room for the database").
			DefaultText("from the configuration").in(Spool).EmptyIsUnset(),
		String(&s.StateDir, "state-dir", "`DIR` for journals and codes of plans, which only root can change").
			DefaultText(session.DefaultState).orEnv(session.StateVariable).in(State).carriedTo(State),
		setting(String, session.ConfigFile, "`FILE` with the configuration, or a recovery card").DefaultText(config.DefaultPath + ", if it exists").
			orEnv("STEWARD_CONFIG").ifEmpty(emptyUnsetIfHarmless).in(general).carriedTo(Store | Etcd | Opening),
		setting(String, session.Cluster, "`NAME` of the cluster in the configuration and in the store").
			orEnv("STEWARD_CLUSTER").ifEmpty(emptyUnsetIfHarmless).in(general).carriedTo(Store | Etcd | Opening),
		String(&s.Output, "output", outputUsage).Alias("o").in(general),
		Duration(&s.Timeout, "timeout", "give up after this `DURATION`, as in 30m; a number is in seconds").
			DefaultText("never").in(general),
		setting(String, session.Etcd, "`NAME` of the unit or pod of this machine's etcd, if there are several").
			in(Etcd | WhichEtcd).carriedTo(Etcd | WhichEtcd | Store),
		Bool(&s.Yes, "yes", "do not ask for confirmation").Alias("y").in(Asking),
		setting(String, session.Store, "`URL` of the store: s3://bucket/prefix, az://container/prefix, a directory, or a copy's name").orEnv("STEWARD_STORE").in(general).carriedTo(Store),
		setting(Duration, session.DialTimeout, "`DURATION` allowed to connect to etcd [$ETCDCTL_DIAL_TIMEOUT]").EmptyIsUnset().in(unlisted).carriedTo(Etcd),
	}, s3Flags(s), azureFlags(), keyFlags(s), etcdFlags())
}

func s3Flags(s *session.Flags) []*Flag {
	return carriedIn(Store,
		setting(String, session.S3Endpoint, "`URL` of an S3 server other than AWS").orEnv("STEWARD_S3_ENDPOINT").EmptyIsUnset(),
		setting(String, session.S3Region, "`REGION` of the bucket").orEnv("STEWARD_S3_REGION").MayBeEmpty(),
		setting(String, session.S3CAFile, "`FILE` with the only authorities to trust for the S3 server").orEnv("STEWARD_S3_CA_FILE").MayBeEmpty(),
		setting(String, session.S3Profile, "`PROFILE` with the keys in the shared AWS files").orEnv("STEWARD_S3_PROFILE").MayBeEmpty(),
		setting(Bool, session.Setting{Flag: "s3-path-style", Field: "s3.path_style"},
			"address buckets as endpoint/bucket"),
		setting(String, session.Setting{Flag: "s3-sse", Field: "s3.sse"},
			"server-side encryption `MODE`: AES256, aws:kms or aws:kms:dsse").orEnv("STEWARD_S3_SSE").EmptyIsUnset(),
		setting(String, session.Setting{Flag: "s3-kms-key", Field: "s3.kms_key"},
			"ID, ARN or alias of the `KEY` for aws:kms").orEnv("STEWARD_S3_KMS_KEY").EmptyIsUnset(),
		Bool(&s.S3OldestVersions, "s3-oldest-versions", "read backups as they were before any overwrite or deletion"))
}

func keyFlags(s *session.Flags) []*Flag {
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
		setting(List, session.Recipients, "age public `KEY` to encrypt to; may be repeated").orEnv(session.RecipientsVariable).in(Sealing),
		setting(Bool, session.NoEncryption, "write backups that anyone with access to the store can read").in(Sealing),
		setting(String, session.SigningKeyFile, "`FILE` with this machine's signing key, created on first use").in(Sealing | Signatures).carriedTo(Sealing | Signatures),
	}
}

// etcdFlags have the names of etcdctl's, whose environment variables the configuration reads itself.
func etcdFlags() []*Flag {
	return carriedIn(Etcd,
		setting(List, session.Endpoints, "client `URLS` of etcd, separated by commas [$ETCDCTL_ENDPOINTS]"),
		setting(String, session.CACert, "`FILE` with etcd's certificate authorities [$ETCDCTL_CACERT]").MayBeEmpty(),
		setting(String, session.Cert, "`FILE` with the client certificate [$ETCDCTL_CERT]").MayBeEmpty(),
		setting(String, session.Key, "`FILE` with the client certificate's key [$ETCDCTL_KEY]").MayBeEmpty(),
		setting(String, session.User, "user `NAME`, with the password from --password-file [$ETCDCTL_USER, $ETCDCTL_PASSWORD]").MayBeEmpty(),
		setting(String, session.PasswordFile, "`FILE` with the user's password").MayBeEmpty())
}

func azureFlags() []*Flag {
	flags := carriedIn(Store,
		setting(String, session.Setting{Flag: "azure-account", Field: "azure.account"},
			"`NAME` of the storage account of an az:// store").orEnv("STEWARD_AZURE_ACCOUNT").EmptyIsUnset(),
		setting(String, session.Setting{Flag: "azure-endpoint", Field: "azure.endpoint"},
			"`URL` of the blob service, outside Azure's public cloud").orEnv("STEWARD_AZURE_ENDPOINT").EmptyIsUnset(),
		setting(String, session.AzureKeyFile, "`FILE` with the account's key or connection string").orEnv("STEWARD_AZURE_KEY_FILE").EmptyIsUnset(),
		setting(String, session.AzureTokenFile, "`FILE` with a SAS token or SAS URL").orEnv("STEWARD_AZURE_SAS_TOKEN_FILE").EmptyIsUnset(),
		setting(String, session.Setting{Flag: "azure-identity", Field: "azure.identity"},
			"`KIND` of identity to log in with: workload or managed").orEnv("STEWARD_AZURE_IDENTITY").EmptyIsUnset(),
		setting(String, session.Setting{Flag: "azure-client-id", Field: "azure.client_id"},
			"client `ID` of that identity").orEnv("STEWARD_AZURE_CLIENT_ID").EmptyIsUnset())
	for _, f := range flags {
		f.in(Azure) // the pages of other commands have no room left on a screen
	}
	return flags
}

// StandbyFlags returns --standby and --no-standby.
func StandbyFlags(o *session.StandbyOptions) []*Flag {
	return []*Flag{
		Bool(&o.Use, "standby", "start from the standby's database, and trust stewardd not to have forged it"),
		NoStandbyFlag(o),
	}
}

// NoStandbyFlag returns --no-standby.
func NoStandbyFlag(o *session.StandbyOptions) *Flag {
	return Bool(&o.Skip, "no-standby", "ignore the snapshot in the standby's cache")
}
