package config

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/snapshot"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/input"
	"etcd-steward/internal/probe"
)

// CheckEtcd returns the errors that [Options.CheckEtcdLater] has left.
func (cl *Cluster) CheckEtcd() error {
	return fail.New(fail.Usage, slices.Clone(cl.unusable).err(), "")
}

// Absent returns why a node of a distribution has no etcd, unless another one is named. cl can be nil.
func (cl *Cluster) Absent() error {
	if cl == nil {
		return nil
	}
	return cl.absent
}

// Etcd returns how to connect to the cluster. It reads the TLS files and the password file.
func (cl *Cluster) Etcd() (snapshot.Cluster, error) {
	if err := cmp.Or(cl.CheckEtcd(), cl.ambiguous, cl.absent); err != nil {
		return snapshot.Cluster{}, err
	}
	c, at := cl.config, cl.at
	out := snapshot.Cluster{Local: cl.Snapshot.Member == "local", Access: probe.Access{
		Endpoints: cl.Endpoints, Username: cl.Username, Password: string(cl.password),
		Timeout: time.Duration(cl.DialTimeout),
		Local:   sync.OnceValue(func() []probe.Local { return localEtcds(host.Detect(c.root)) }),
	}}
	if cl.second != nil {
		out.DialOptions = append(out.DialOptions, cl.second)
	}
	if cl.PasswordFile != "" && cl.Username != "" {
		text, err := c.readSecret(at+".password_file", cl.PasswordFile)
		if err != nil {
			return snapshot.Cluster{}, err
		}
		out.Password = string(text)
	}
	if !strings.HasPrefix(cl.Endpoints[0], "https://") {
		return out, nil
	}
	var err error
	if out.TLS, err = c.clientTLS(cl.TLS, at+".tls"); err != nil {
		return snapshot.Cluster{}, err
	}
	return out, nil
}

// clientTLS returns the client's TLS configuration. The key pair is read now to report errors early, and
// again at every handshake.
func (c *Config) clientTLS(t host.ClientTLS, at string) (*tls.Config, error) {
	out := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: t.ServerName}
	if t.CA != "" {
		var err error
		if out.RootCAs, err = c.readPool(at+".ca", t.CA); err != nil {
			return nil, err
		}
	}
	if t.Cert == "" {
		return out, nil
	}
	if err := c.checkSecret(clientKey(t, strings.TrimSuffix(at, ".tls"))); err != nil {
		return nil, err
	}
	if _, err := c.readPair(at, t.Cert, t.Key); err != nil {
		return nil, err
	}
	out.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := c.readPair(at, t.Cert, t.Key)
		if err != nil {
			// By now it is a failure of the connection, and no longer one of usage.
			return nil, fmt.Errorf("client certificate: %w", errors.Unwrap(err))
		}
		return pair, nil
	}
	return out, nil
}

func (c *Config) fileError(field string, err error) error {
	hint := ""
	if errors.Is(err, os.ErrPermission) {
		hint = "run as root, or pass the file to the service with LoadCredential= (see stewardd.service)"
	}
	return fail.New(fail.Usage, fmt.Errorf("%s: %s: %w", c.origin(field), field, err), hint)
}

// NamesTLS reports whether the configuration file has the cluster's TLS settings.
func (cl *Cluster) NamesTLS() bool { return cl.config.origins[cl.at+".tls"].Kind == originFile }

// Records reports whether the daemon records the cluster's changes. Without a schedule of snapshots, it only
// maintains backups that other daemons take.
func (cl *Cluster) Records() bool {
	return cl.Changes.Enabled && cl.Snapshot.Schedule != input.ScheduleNever
}

// stateDir is systemd's StateDirectory= of the unit.
const stateDir = "/var/lib/steward"

// ChangesDir returns the spool directory of the cluster's change log. It must outlive a restart, so it is in
// the state directory.
func (cl *Cluster) ChangesDir() string {
	return filepath.Join(cl.config.statePath("changes"), cl.Name)
}

// MemoryFile returns where the daemon remembers the cluster's repository.
func (cl *Cluster) MemoryFile() string {
	return filepath.Join(cl.config.statePath("repositories"), cl.Name+".json")
}

// Watched reports whether the daemon surveys the cluster's members. A daemon that takes no snapshots may be
// unable to reach them, so it does only if the file enables it.
func (cl *Cluster) Watched() bool {
	return cl.Health.Enabled && (cl.Snapshot.Schedule != input.ScheduleNever ||
		cl.config.given(cl.at+".health.enabled"))
}

// IsJanitor reports whether this machine only maintains the cluster's backups: it takes none, has no etcd of
// the cluster, and was not told where one is.
func (cl *Cluster) IsJanitor() bool {
	if cl.Snapshot.Schedule != input.ScheduleNever {
		return false
	}
	hasEtcd := cl.config.given(cl.at+".endpoints") || cl.TLS != (host.ClientTLS{}) ||
		cl.ambiguous != nil && cl.Secondary == ""
	return !cl.Watched() && !hasEtcd
}

// Policy returns the cluster's retention policy.
func (cl *Cluster) Policy() retention.Policy {
	r := cl.Retention
	return retention.Policy{
		Last: r.Last, Hourly: r.Hourly, Daily: r.Daily, Weekly: r.Weekly, Monthly: r.Monthly,
		Within:    time.Duration(r.Within),
		AnyMoment: time.Duration(r.AnyMoment),
	}
}

// Location returns the time zone of the cluster's schedules and of retention.
func (cl *Cluster) Location() *time.Location {
	loc, err := time.LoadLocation(cl.Snapshot.Timezone)
	if err != nil {
		panic("unreachable: a time zone that was checked: " + err.Error())
	}
	return loc
}

// StandbyDir returns the directory of the cluster's standby; "" if it has none.
func (cl *Cluster) StandbyDir() string {
	if cl.Standby.Dir == "" {
		return ""
	}
	return filepath.Join(cl.Standby.Dir, cl.Name)
}

// Schedules are the schedules of a cluster's jobs.
type Schedules struct{ Snapshot, Compact, Prune, Verify, Deep, Drill, Defrag input.Schedule }

// Schedules returns the cluster's parsed schedules.
func (cl *Cluster) Schedules() Schedules {
	parse := cl.parseSchedule
	return Schedules{
		Snapshot: parse(cl.Snapshot.Schedule), Compact: parse(cl.Snapshot.Compact),
		Prune: parse(cl.Prune.Schedule), Defrag: parse(cmp.Or(cl.Defrag.Schedule, input.ScheduleNever)),
		Verify: parse(cl.Verify.Schedule), Deep: parse(cl.Verify.Deep), Drill: parse(cl.Drill.Schedule),
	}
}

func (cl *Cluster) parseSchedule(text string) input.Schedule {
	s, err := input.ParseSchedule(text, cl.Location())
	if err != nil {
		panic("unreachable: a schedule that was checked: " + err.Error())
	}
	return s
}

// CAKeysChosen reports whether kit.ca_keys is set, to either value.
func (cl *Cluster) CAKeysChosen() bool {
	return cl.config != nil && cl.config.given(cl.at+".kit.ca_keys")
}

// HealingChosen reports whether heal.enabled is set, to either value.
func (cl *Cluster) HealingChosen() bool {
	return cl.config != nil && cl.config.given(cl.at+".heal.enabled")
}

// NamesEndpoints reports whether the endpoints are more than a default.
func (cl *Cluster) NamesEndpoints() bool { return cl.config.given(cl.at + ".endpoints") }

// RetentionWarnings returns valid periods that are probably meant otherwise: in restic, 6m is six months.
func (cl *Cluster) RetentionWarnings(now time.Time) (all []string) {
	warn := func(field string, d, least Duration) {
		if d > 0 && d < least {
			field = cl.at + ".retention." + field
			all = append(all, fmt.Sprintf("%s: %s: %s keeps next to nothing, as it is less than %s "+
				"(m means minutes; write six months as 183d)", cl.config.origin(field), field, d, least))
		}
	}
	// Nothing younger than an hour is ever removed.
	warn("within", cl.Retention.Within, Duration(max(time.Hour, cl.Schedules().Snapshot.Interval(now))))
	warn("any_moment", cl.Retention.AnyMoment, Duration(time.Hour))
	return all
}

// RefusesReadBack reports whether prune.without_identity was set to false, which setup leaves unchanged.
func (cl *Cluster) RefusesReadBack() bool {
	return !cl.Prune.WithoutIdentity && cl.config.given(cl.at+".prune.without_identity")
}

// HasOwnRetention reports whether the policy or its time zone was set, which setup leaves unchanged.
func (cl *Cluster) HasOwnRetention() bool {
	return cl.config.given(cl.at+".retention") || cl.config.given(cl.at+".snapshot.timezone")
}
