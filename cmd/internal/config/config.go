package config

import (
	"fmt"
	"strings"
	"time"

	"etcd-steward/internal/host"
	"etcd-steward/internal/input"
	"etcd-steward/internal/probe"
)

// DefaultPath is the path of the file.
const DefaultPath = "/etc/steward/steward.yaml"

// DefaultCluster is the name of a single cluster without one.
const DefaultCluster = "main"

// Config is the content of the file. TestReferenceKeys copies the comment of each key to the manual. A
// comment ends with "Default: ..." only if the default depends on the machine or on other keys.
type Config struct {
	// Where backups go: `s3://bucket/prefix`, `az://container/prefix` or a directory. Required.
	Store      string     `yaml:"store"`
	S3         S3         `yaml:"s3"`
	Azure      Azure      `yaml:"azure"`
	Copies     []Copy     `yaml:"copies"`
	Encryption Encryption `yaml:"encryption"`
	Trust      Trust      `yaml:"trust"`
	Clusters   []Cluster  `yaml:"clusters"`
	Limits     Limits     `yaml:"limits"`
	Restore    restoring  `yaml:"restore"`
	// The address of the status page and metrics.
	Listen string `yaml:"listen"`
	// Further host names that clients can use for it.
	ListenNames []string     `yaml:"listen_names"`
	ListenTLS   ListenTLS    `yaml:"listen_tls"`
	Notify      Notify       `yaml:"notify"`
	Page        pageSettings `yaml:"page"`
	Log         Log          `yaml:"log"`

	sources
	lookup    func(string) (string, bool)
	copyInUse string
	oldest    bool // see ReadOldestVersions
	card      Card
	selected  string
	backedUp  string // see Options.BackedUp
	root      string // see Options.Root
	// withoutBackups is the selected etcd if it belongs to no configured cluster, and no store was passed.
	withoutBackups string
	azureSecret    secret   // see Options.AzureSecret
	keys           S3Keys   // see Options.Keys
	unused         []string // see [CredentialFacts]
	configured     configuredEncryption
}

// restoring has the decisions that apply to every restore.
type restoring struct {
	// Restore a point without asking, although users or passwords were changed after its snapshot.
	AcceptOlderUsers bool `yaml:"accept_older_users"`
}

// pageSettings configure the status page.
type pageSettings struct {
	// Show every cluster of the store on the status page.
	Fleet bool `yaml:"fleet"`
}

// S3 configures access to an s3:// store. Keys are read from files; without them, the SDK's chain applies:
// environment, profile, instance role.
type S3 struct {
	// The server's URL; a bare host means https. Default: AWS.
	Endpoint string `yaml:"endpoint"`
	// The bucket's region. Default: the one that `endpoint` asks for, or else from AWS's configuration.
	Region string `yaml:"region"`
	// Put the bucket in the path, not the host name. Default: true with an endpoint.
	PathStyle bool `yaml:"path_style"`
	// A PEM file with the only CAs to trust. Default: the system's CAs.
	CAFile string `yaml:"ca_file"`
	// A profile in AWS's shared files, instead of key files.
	Profile string `yaml:"profile"`
	// The access key's ID.
	AccessKeyIDFile string `yaml:"access_key_id_file"`
	// The access key's secret.
	SecretAccessKeyFile string `yaml:"secret_access_key_file"`
	// The token of temporary keys.
	SessionTokenFile string     `yaml:"session_token_file"`
	ObjectLock       ObjectLock `yaml:"object_lock"`
	// Server-side encryption: `AES256`, `aws:kms` or `aws:kms:dsse`. Default: the bucket's.
	SSE string `yaml:"sse"`
	// The KMS key's ID, ARN or alias; implies `aws:kms`. Default: the server's.
	KMSKey string `yaml:"kms_key"`
}

// ObjectLock protects every snapshot and manifest.
type ObjectLock struct {
	// `governance` or `compliance`; the bucket must allow it.
	Mode string `yaml:"mode"`
	// How long each object is locked, 1 to 36,500.
	Days int `yaml:"days"`
}

// Encryption holds the age public keys that can decrypt backups, or None.
type Encryption struct {
	// The age public keys; the identity of any one decrypts.
	Recipients []string `yaml:"recipients"`
	// A file with one public key per line.
	RecipientsFile string `yaml:"recipients_file"`
	// The secret key, which a master should not have.
	IdentityFile string `yaml:"identity_file"`
	// Write unencrypted backups. Without it, recipients are required.
	None bool `yaml:"none"`
}

// Cluster is one etcd cluster.
type Cluster struct {
	// Its directory in the store; required if there are several.
	Name string `yaml:"name"`
	// The unit or pod of its etcd, if that runs on the first cluster's masters.
	Secondary string `yaml:"secondary"`
	// Client URLs, all http or all https. Default: detected, or `http://127.0.0.1:2379`.
	Endpoints []string       `yaml:"endpoints"`
	TLS       host.ClientTLS `yaml:"tls"`
	// The user for etcd's own authentication.
	Username string `yaml:"username"`
	// That user's password.
	PasswordFile string `yaml:"password_file"`
	// The time allowed to connect, 1s to 5m.
	DialTimeout Duration  `yaml:"dial_timeout"`
	Snapshot    Snapshot  `yaml:"snapshot"`
	Changes     Changes   `yaml:"changes"`
	Retention   Retention `yaml:"retention"`
	Prune       Prune     `yaml:"prune"`
	Verify      Verify    `yaml:"verify"`
	Drill       drill     `yaml:"drill"`
	Defrag      defrag    `yaml:"defrag"`
	Standby     standby   `yaml:"standby"`
	Health      Health    `yaml:"health"`
	Ping        Ping      `yaml:"ping"`
	Kit         Kit       `yaml:"kit"`
	Renew       Renew     `yaml:"renew"`
	Heal        heal      `yaml:"heal"`

	ambiguous error   // the etcd of this cluster is one of several on this machine
	absent    error   // why this machine has no etcd, if no other is named
	password  secret  // from ETCDCTL_USER or ETCDCTL_PASSWORD
	config    *Config // that contains it
	at        string  // its field path: clusters[0]

	passwordUser string // the user that ETCDCTL_USER names
	fileUser     string // the user that the file names
	passwordFrom string // the variable that has the password
	// second is the configured password, if a variable has taken its place.
	second *probe.SecondPassword

	unusable      Problems // of the connection's settings
	schemeAssumed bool     // the endpoints were written as host:port
}

// Snapshot configures full snapshots.
type Snapshot struct {
	// When to take a snapshot; `never` also turns off the change log.
	Schedule string `yaml:"schedule"`
	// The zone of all schedules and of retention.
	Timezone string `yaml:"timezone"`
	// The longest random delay, capped at a tenth of the interval.
	Jitter Duration `yaml:"jitter"`
	// `any` is the healthiest member, `local` the first endpoint's.
	Member string `yaml:"member"`
	// Where snapshots and working copies wait. Default: `spool` in the cache directory.
	Spool string `yaml:"spool"`
	// When to abort a silent stream, 1s to 1h.
	StallTimeout Duration `yaml:"stall_timeout"`
	// Retries until the next tick, 0 to 1,000.
	Retries int `yaml:"retries"`
	// Take an extra snapshot when the change log has outgrown the database.
	Extra bool `yaml:"extra"`
	// When to build a snapshot from the change log; needs the identity.
	Compact string `yaml:"compact"`
}

// Changes configures the change log.
type Changes struct {
	// Record the change log.
	Enabled bool `yaml:"enabled"`
	// How often to store changes, 1s to 1h.
	Flush Duration `yaml:"flush"`
	// The size at which they are stored earlier, 64KiB to 64MiB.
	Segment Size `yaml:"segment"`
	// How much can wait for the store; at least 1MiB and two segments.
	Spool Size `yaml:"spool"`
	// How often to record a member's HashKV, 1s to 24h.
	Proof Duration `yaml:"proof"`
}

// Retention holds the rules for backups: prune keeps a backup that matches one of them.
type Retention struct {
	// How many of the newest backups stay.
	Last int `yaml:"last"`
	// How many hours keep their newest backup.
	Hourly int `yaml:"hourly"`
	// The same for days.
	Daily int `yaml:"daily"`
	// The same for ISO weeks.
	Weekly int `yaml:"weekly"`
	// The same for months.
	Monthly int `yaml:"monthly"`
	// The age up to which all backups stay.
	Within Duration `yaml:"within"`
	// How long every moment can be restored.
	AnyMoment Duration `yaml:"any_moment"`
}

// Prune schedules the removal of backups that Retention does not keep. WithoutIdentity is off unless it is
// set, so that an upgrade removes nothing new.
type Prune struct {
	// When to prune.
	Schedule string `yaml:"schedule"`
	// Remove old backups even if no machine could decrypt the newer ones to verify them. On after setup, or
	// without a configuration file.
	WithoutIdentity bool `yaml:"without_identity"`
	// The only machine that prunes; a store without conditional writes needs one.
	Host string `yaml:"host"`
}

// Verify schedules checks of backups.
type Verify struct {
	// When to read the newest backup back.
	Schedule string `yaml:"schedule"`
	// When to also restore it into a scratch etcd; needs the identity.
	Deep string `yaml:"deep"`
}

// drill schedules rehearsals of a restore.
type drill struct {
	// When to run a drill; needs the identity.
	Schedule string `yaml:"schedule"`
	// Allow scheduled drills on a master.
	AllowIdentityOnMaster bool `yaml:"allow_identity_on_master"`
}

// standby keeps the database of the newest restore point.
type standby struct {
	// Where to keep a standby; needs the identity.
	Dir string `yaml:"dir"`
	// Allow a standby on a master.
	AllowIdentityOnMaster bool `yaml:"allow_identity_on_master"`
}

// Health configures how often the daemon surveys the members and compares their data. To compare,
// each member reads its whole database.
type Health struct {
	// Check the members. Without a snapshot schedule, it must be set explicitly.
	Enabled bool `yaml:"enabled"`
	// How often to check, 1s to 10m.
	Interval Duration `yaml:"interval"`
	// The shortest time between comparisons of their data, from `interval` to 7d.
	Compare Duration `yaml:"compare"`
}

// Kit configures the node kit: the certificates and configurations of a master.
type Kit struct {
	// Further files and directories for the node kit.
	Paths []string `yaml:"paths"`
	// Include the private keys of CAs. Setup sets it in a new installation.
	CAKeys bool `yaml:"ca_keys"`
}

// Renew configures the automatic renewal of this machine's certificates. Only root reads the CA's files,
// never the daemon.
type Renew struct {
	// Renew certificates when a third of their lifetime is left.
	Enabled bool `yaml:"enabled"`
	// The CA's certificate or directory. Default: etcd's CA file.
	CA string `yaml:"ca"`
	// The CA's key. Default: the key beside it.
	CAKey string `yaml:"ca_key"`
	// The lifetime of new certificates, 1d to 3650d.
	Validity Duration `yaml:"validity"`
}

// heal configures what happens without a person to a member that has lost its data.
type heal struct {
	// Rejoin this master after it loses its data. Restart stewardd after turning it on.
	Enabled bool `yaml:"enabled"`
	// Promote the learners that members in pods add. Run no job, and only read the store, until etcd has
	// answered once.
	Promote bool `yaml:"promote"`
}

// Log configures the daemon's log on standard error.
type Log struct {
	// `debug`, `info`, `warn` or `error`.
	Level string `yaml:"level"`
	// `text` or `json`.
	Format string `yaml:"format"`
}

// defaults are the values of missing fields, as written in the file. Those of clusters[] apply to every
// cluster. applyDefaults adds those that depend on the machine.
var defaults = map[string]string{
	"listen":                            "127.0.0.1:7379",
	"notify.after":                      "1m",
	"log.level":                         "info",
	"log.format":                        "text",
	"copies[].schedule":                 "@hourly",
	"copies[].prune":                    input.ScheduleNever,
	"clusters[].dial_timeout":           "5s",
	"clusters[].snapshot.schedule":      "0 */6 * * *",
	"clusters[].snapshot.timezone":      "UTC",
	"clusters[].snapshot.jitter":        "30s",
	"clusters[].snapshot.member":        "any",
	"clusters[].snapshot.stall_timeout": "1m",
	"clusters[].snapshot.retries":       "30",
	"clusters[].snapshot.extra":         "true",
	"clusters[].snapshot.compact":       input.ScheduleNever,
	"clusters[].changes.enabled":        "true",
	"clusters[].changes.flush":          "10s",
	"clusters[].changes.segment":        "8MiB",
	"clusters[].changes.spool":          "1GiB",
	"clusters[].changes.proof":          "1h",
	"clusters[].retention.last":         "4",
	"clusters[].retention.hourly":       "24",
	"clusters[].retention.daily":        "7",
	"clusters[].retention.weekly":       "4",
	"clusters[].retention.monthly":      "12",
	"clusters[].retention.any_moment":   "3d",
	"clusters[].prune.schedule":         "@daily",
	"clusters[].verify.schedule":        "@daily",
	"clusters[].verify.deep":            input.ScheduleNever,
	"clusters[].defrag.schedule":        input.ScheduleNever,
	"clusters[].defrag.min_reclaimable": "100MiB",
	"clusters[].defrag.pause":           "30s",
	"clusters[].drill.schedule":         input.ScheduleNever,
	"clusters[].health.enabled":         "true",
	"clusters[].health.interval":        "30s",
	"clusters[].health.compare":         "5m",
	"clusters[].renew.enabled":          "false",
	"clusters[].renew.validity":         "365d",
	"clusters[].heal.enabled":           "false",
	"clusters[].heal.promote":           "false",
	"clusters[].kit.ca_keys":            "false",
}

// Path returns the path of the file that was read; "" if there was none.
func (c *Config) Path() string { return c.path }

// Cluster returns the cluster of that name; "" stands for the only one.
func (c *Config) Cluster(name string) (*Cluster, error) {
	var names []string
	for i := range c.Clusters {
		if c.Clusters[i].Name == name || name == "" && c.HasDefault() {
			return &c.Clusters[i], nil
		}
		names = append(names, c.Clusters[i].Name)
	}
	if name == "" {
		return nil, fmt.Errorf("several clusters configured (%s): select one with --cluster",
			strings.Join(names, ", "))
	}
	return nil, fmt.Errorf("unknown cluster %q: configured are %s", name, strings.Join(names, ", "))
}

// defrag schedules the rolling defragmentation of the members that would return MinReclaimable bytes.
type defrag struct {
	// When to defragment; needs a snapshot schedule.
	Schedule string `yaml:"schedule"`
	// Skip members with less free space in their file; at least 1MiB.
	MinReclaimable Size `yaml:"min_reclaimable"`
	// The time between two members, 1s to 10m.
	Pause Duration `yaml:"pause"`
	// Accept that a cluster of one does not answer meanwhile.
	AllowSingleMember bool `yaml:"allow_single_member"`
}

func (c *checker) checkDefrag(cl *Cluster) {
	at := cl.at + ".defrag"
	parsed, ok := c.checkSchedule(cl, "defrag.schedule", cl.Defrag.Schedule)
	if ok && !parsed.IsNever() && cl.Snapshot.Schedule == input.ScheduleNever {
		c.reject(at+".schedule", "requires snapshot.schedule: the daemon takes a backup first")
	}
	checkRange(c, at+".min_reclaimable", cl.Defrag.MinReclaimable, Size(1<<20), Size(1<<40))
	checkRange(c, at+".pause", cl.Defrag.Pause, shortest, Duration(10*time.Minute))
}
