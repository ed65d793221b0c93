// Package config reads the YAML file that both programs share, and records where each value came from. An
// unknown, repeated or contradictory field is an error that names its line. Files whose permissions expose a
// secret are refused.
package config

import (
	"fmt"
	"strings"

	"etcd-steward/internal/config/schedule"
)

// DefaultPath is the path of the file.
const DefaultPath = "/etc/steward/steward.yaml"

// DefaultCluster is the name of a single cluster without one.
const DefaultCluster = "main"

// Config is the content of the file.
type Config struct {
	Store      string     `yaml:"store"`
	S3         S3         `yaml:"s3"`
	Copies     []Copy     `yaml:"copies"`
	Encryption Encryption `yaml:"encryption"`
	Trust      Trust      `yaml:"trust"`
	Clusters   []Cluster  `yaml:"clusters"`
	Limits     Limits     `yaml:"limits"`
	Listen     string     `yaml:"listen"`
	// ListenNames are further host names that the daemon answers to.
	ListenNames []string     `yaml:"listen_names"`
	ListenTLS   ListenTLS    `yaml:"listen_tls"`
	Notify      Notify       `yaml:"notify"`
	Page        pageSettings `yaml:"page"`
	Log         Log          `yaml:"log"`

	sources
	lookup    func(string) (string, bool)
	copyInUse string
	oldest    bool // see ReadOldestVersions
	selected  string
	backedUp  string // see Options.BackedUp
	root      string // see Options.Root
	// withoutBackups is the selected etcd if it belongs to no configured cluster, and no store was passed.
	withoutBackups string
}

// pageSettings configure the status page.
type pageSettings struct {
	// Fleet adds every cluster in the store.
	Fleet bool `yaml:"fleet"`
}

// S3 configures access to an s3:// store. Keys are read from files; without them, the SDK's chain applies:
// environment, profile, instance role.
type S3 struct {
	Endpoint            string     `yaml:"endpoint"`
	Region              string     `yaml:"region"`
	PathStyle           bool       `yaml:"path_style"`
	CAFile              string     `yaml:"ca_file"`
	Profile             string     `yaml:"profile"`
	AccessKeyIDFile     string     `yaml:"access_key_id_file"`
	SecretAccessKeyFile string     `yaml:"secret_access_key_file"`
	SessionTokenFile    string     `yaml:"session_token_file"`
	ObjectLock          ObjectLock `yaml:"object_lock"`
	SSE                 string     `yaml:"sse"`
	KMSKey              string     `yaml:"kms_key"`
}

// ObjectLock protects every snapshot and manifest. Mode is "", governance or compliance.
type ObjectLock struct {
	Mode string `yaml:"mode"`
	Days int    `yaml:"days"`
}

// Encryption holds the age public keys that can decrypt backups, or None.
type Encryption struct {
	Recipients     []string `yaml:"recipients"`
	RecipientsFile string   `yaml:"recipients_file"`
	IdentityFile   string   `yaml:"identity_file"`
	None           bool     `yaml:"none"`
}

// Cluster is one etcd cluster.
type Cluster struct {
	Name         string    `yaml:"name"`
	Secondary    string    `yaml:"secondary"` // the name of its etcd on the first cluster's masters
	Endpoints    []string  `yaml:"endpoints"`
	TLS          TLS       `yaml:"tls"`
	Username     string    `yaml:"username"`
	PasswordFile string    `yaml:"password_file"`
	DialTimeout  Duration  `yaml:"dial_timeout"`
	Snapshot     Snapshot  `yaml:"snapshot"`
	Changes      Changes   `yaml:"changes"`
	Retention    Retention `yaml:"retention"`
	Prune        Prune     `yaml:"prune"`
	Verify       Verify    `yaml:"verify"`
	Drill        drill     `yaml:"drill"`
	Defrag       defrag    `yaml:"defrag"`
	Standby      standby   `yaml:"standby"`
	Health       Health    `yaml:"health"`
	Ping         Ping      `yaml:"ping"`
	Kit          Kit       `yaml:"kit"`
	Renew        Renew     `yaml:"renew"`
	Heal         heal      `yaml:"heal"`

	ambiguous error   // the etcd of this cluster is one of several on this machine
	password  secret  // from ETCDCTL_USER or ETCDCTL_PASSWORD
	config    *Config // that contains it
	at        string  // its field path: clusters[0]

	passwordUser string // the user that ETCDCTL_USER names
	fileUser     string // the user that the file names

	unusable      Problems // of the connection's settings
	schemeAssumed bool     // the endpoints were written as host:port
}

// TLS names the files of an etcd client. They are read at every handshake, so renewed certificates need no
// restart.
type TLS struct {
	CA         string `yaml:"ca"`
	Cert       string `yaml:"cert"`
	Key        string `yaml:"key"`
	ServerName string `yaml:"server_name"`
}

// Snapshot configures full snapshots. Member is any or local; Jitter is the maximum random
// delay after a tick. Compact is the schedule of snapshots made from the change log, without etcd.
type Snapshot struct {
	Schedule     string   `yaml:"schedule"`
	Timezone     string   `yaml:"timezone"`
	Jitter       Duration `yaml:"jitter"`
	Member       string   `yaml:"member"`
	Spool        string   `yaml:"spool"`
	StallTimeout Duration `yaml:"stall_timeout"`
	Retries      int      `yaml:"retries"`
	Compact      string   `yaml:"compact"`
}

// Changes configures the change log. A segment is stored after Flush, or when it
// reaches the size Segment. Spool limits the disk space used while the store is unreachable. Proof is how
// often a member's HashKV is recorded.
type Changes struct {
	Enabled bool     `yaml:"enabled"`
	Flush   Duration `yaml:"flush"`
	Segment Size     `yaml:"segment"`
	Spool   Size     `yaml:"spool"`
	Proof   Duration `yaml:"proof"`
}

// Retention holds the rules for backups: prune keeps a backup that matches one of them.
type Retention struct {
	Last    int      `yaml:"last"`
	Hourly  int      `yaml:"hourly"`
	Daily   int      `yaml:"daily"`
	Weekly  int      `yaml:"weekly"`
	Monthly int      `yaml:"monthly"`
	Within  Duration `yaml:"within"`
	// AnyMoment is how long every moment can be restored. Older segments are removed.
	AnyMoment Duration `yaml:"any_moment"`
}

// Prune schedules the removal of backups that Retention does not keep.
type Prune struct {
	Schedule string `yaml:"schedule"`
	// WithoutIdentity lets a trusted host's backup replace others once it was read back. It is off unless it
	// is set, so that an upgrade removes nothing new.
	WithoutIdentity bool `yaml:"without_identity"`
	// Host is the name of the only machine that prunes. A store without conditional writes needs one.
	Host string `yaml:"host"`
}

// Verify schedules checks of backups: Schedule reads every byte of the newest one, Deep also restores it
// into a scratch etcd.
type Verify struct {
	Schedule string `yaml:"schedule"`
	Deep     string `yaml:"deep"`
}

// drill schedules rehearsals of a restore. They need the identity, so the daemon refuses them on a master
// unless AllowIdentityOnMaster is set.
type drill struct {
	Schedule              string `yaml:"schedule"`
	AllowIdentityOnMaster bool   `yaml:"allow_identity_on_master"`
}

// standby keeps the database of the newest restore point below Dir. It needs the identity, like a drill.
type standby struct {
	Dir                   string `yaml:"dir"`
	AllowIdentityOnMaster bool   `yaml:"allow_identity_on_master"`
}

// Health configures how often the daemon surveys the members and compares their data. To compare,
// each member reads its whole database.
type Health struct {
	Enabled  bool     `yaml:"enabled"`
	Interval Duration `yaml:"interval"`
	Compare  Duration `yaml:"compare"`
}

// Kit configures the node kit: the certificates and configurations of a master. Paths are further files and
// directories. CAKeys includes the private keys of certificate authorities.
type Kit struct {
	Paths  []string `yaml:"paths"`
	CAKeys bool     `yaml:"ca_keys"`
}

// Renew configures the automatic renewal of this machine's certificates. CA and CAKey default to etcd's CA
// file and the key beside it. Only root reads them, never the daemon.
type Renew struct {
	Enabled  bool     `yaml:"enabled"`
	CA       string   `yaml:"ca"`
	CAKey    string   `yaml:"ca_key"`
	Validity Duration `yaml:"validity"`
}

// heal configures what happens without a person to a member that has lost its data. With Enabled, a unit of
// root rejoins this master. With Promote, the daemon promotes the learners that `steward member start` adds.
type heal struct {
	Enabled bool `yaml:"enabled"`
	Promote bool `yaml:"promote"`
}

// Log configures the daemon's log on standard error.
type Log struct {
	Level  string `yaml:"level"`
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
	"copies[].prune":                    schedule.Never,
	"clusters[].dial_timeout":           "5s",
	"clusters[].snapshot.schedule":      "0 */6 * * *",
	"clusters[].snapshot.timezone":      "UTC",
	"clusters[].snapshot.jitter":        "30s",
	"clusters[].snapshot.member":        "any",
	"clusters[].snapshot.stall_timeout": "1m",
	"clusters[].snapshot.retries":       "30",
	"clusters[].snapshot.compact":       schedule.Never,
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
	"clusters[].verify.deep":            schedule.Never,
	"clusters[].defrag.schedule":        schedule.Never,
	"clusters[].defrag.min_reclaimable": "100MiB",
	"clusters[].defrag.pause":           "30s",
	"clusters[].drill.schedule":         schedule.Never,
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
