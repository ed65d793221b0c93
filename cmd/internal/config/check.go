package config

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/host"
	"etcd-steward/internal/input"
)

// shortest is the lower bound of every duration: less is a number with the wrong unit.
const shortest = Duration(time.Second)

// checker finds invalid values and contradictions. Each problem points at the line, flag or variable that
// caused it.
type checker struct {
	*Config
	problems Problems
}

// reject adds a problem with the field at a path.
func (c *checker) reject(path, format string, args ...any) {
	c.problems.add(c.origin(path), "%s: %s", path, fmt.Sprintf(format, args...))
}

// check returns every problem that concerns both programs.
func (c *Config) check(etcdLater bool) Problems {
	k := &checker{Config: c}
	k.checkStore("", c.Store)
	k.checkS3("s3", c.S3)
	k.checkAzure("azure", c.Azure)
	k.checkLogin("", c.S3, c.Azure)
	k.checkCopies()
	k.checkEncryption()
	k.checkNotify()
	for _, p := range c.Trust.pins() {
		if _, err := trust.ParsePin(p.line); err != nil {
			k.reject(p.field, "%v", err)
		}
	}
	if _, err := trust.ParseKey(c.Trust.RosterKey); err != nil && c.Trust.RosterKey != "" {
		k.reject("trust.roster_key", "%v", err)
	}
	seen := map[string]bool{}
	for i := range c.Clusters {
		cl := &c.Clusters[i]
		k.checkName(cl, seen)
		k.checkSecondary(i)
		connection := &checker{Config: c, problems: cl.unusable}
		connection.checkConnection(cl)
		if cl.unusable = connection.problems; !etcdLater {
			k.problems = append(k.problems, cl.unusable...)
		}
		k.checkSnapshot(cl)
		k.checkChanges(cl)
		k.checkHealth(cl)
		k.checkDefrag(cl)
		k.checkRetention(cl)
		if cl.Heal.Promote && !cl.Records() {
			k.reject(cl.at+".heal.promote", "needs snapshots and the change log, whose recorder lists the members")
		}
		const day = Duration(24 * time.Hour) // a third of it leaves the hourly timer several attempts
		checkRange(k, cl.at+".renew.validity", cl.Renew.Validity, day, 3650*day)
		for _, p := range cl.Kit.Paths {
			if !filepath.IsAbs(p) || filepath.Clean(p) == "/" {
				k.reject(cl.at+".kit.paths", "%q is not an absolute path below /", p)
			}
		}
		k.checkSchedule(cl, "prune.schedule", cl.Prune.Schedule)
		k.checkSchedule(cl, "verify.schedule", cl.Verify.Schedule)
		k.checkDecrypting(cl, "verify.deep", cl.Verify.Deep)
		k.checkDecrypting(cl, "drill.schedule", cl.Drill.Schedule)
		if cl.Standby.Dir != "" && c.Encryption.IdentityFile == "" && !c.Encryption.None {
			k.reject(cl.at+".standby.dir", "requires encryption.identity_file, to decrypt backups")
		}
	}
	if _, port, err := net.SplitHostPort(c.Listen); err != nil || port == "" {
		k.reject("listen", "invalid address %q: want host:port", c.Listen)
	}
	k.checkWord("log.level", c.Log.Level, "debug", "info", "warn", "error")
	k.checkWord("log.format", c.Log.Format, "text", "json")
	k.checkPaths()
	return k.problems
}

func (c *checker) checkPaths() {
	for _, f := range c.fileFields() {
		switch {
		case store.HoldsAzureSecret(f.path) && strings.Contains(f.field, "azure."): // checkAzure has rejected it
		case input.HoldsKey(f.path):
			c.reject(f.field, "%v", input.ErrKeyAsPath)
		case f.path != "" && !filepath.IsAbs(f.path) && c.origin(f.field).Kind == originFile:
			c.reject(f.field, "%q is not an absolute path", f.path)
		}
	}
}

func (c *checker) checkWord(field, got string, want ...string) {
	if !slices.Contains(want, got) {
		c.reject(field, "%q is not one of %s", got, strings.Join(want, ", "))
	}
}

// checkPair rejects one of two fields that is set without the other.
func (c *checker) checkPair(block, a, b string, hasA, hasB bool) {
	if hasA != hasB {
		c.reject(c.firstGiven(join(block, a), join(block, b)), "%s and %s must be set together", a, b)
	}
}

// checkRange reports whether a value is within its bounds, and rejects it if not.
func checkRange[T cmp.Ordered](c *checker, field string, v, low, high T) bool {
	if v < low || v > high {
		c.reject(field, "%v is not between %v and %v", v, low, high)
		return false
	}
	return true
}

// fileFields returns all fields that name a file or a directory.
func (c *Config) fileFields() []secretFile {
	all := append(c.secretFiles(), secretFile{field: "s3.ca_file", path: c.S3.CAFile},
		secretFile{field: "encryption.recipients_file", path: c.Encryption.RecipientsFile},
		secretFile{field: "listen_tls.cert", path: c.ListenTLS.Cert},
		secretFile{field: "listen_tls.client_ca", path: c.ListenTLS.ClientCA},
		secretFile{field: "trust.key_file", path: c.Trust.KeyFile})
	for _, cp := range c.Copies {
		all = append(all, secretFile{field: cp.at + ".s3.ca_file", path: cp.S3.CAFile})
	}
	for _, cl := range c.Clusters {
		all = append(all, secretFile{field: cl.at + ".tls.ca", path: cl.TLS.CA},
			secretFile{field: cl.at + ".tls.cert", path: cl.TLS.Cert},
			secretFile{field: cl.at + ".renew.ca", path: cl.Renew.CA},
			secretFile{field: cl.at + ".renew.ca_key", path: cl.Renew.CAKey},
			secretFile{field: cl.at + ".standby.dir", path: cl.Standby.Dir},
			secretFile{field: cl.at + ".snapshot.spool", path: cl.Snapshot.Spool})
	}
	return all
}

func (c *checker) checkStore(block, url string) {
	at := join(block, "s3")
	if url == "" {
		return // checkDaemon and StoreConfig require it
	}
	if err := store.CheckURL(url); err != nil {
		c.reject(join(block, "store"), "%v", err)
		return
	}
	applies := store.AbilitiesOfURL(url).Settings
	// Beside a store of a flag or a variable, the file's block may describe the usual store.
	if other := join(block, "azure"); applies != store.AzureBlock && c.given(other) &&
		c.origin(join(block, "store")).Kind == originFile {
		c.reject(other, "not applicable: the store is %s", url)
	}
	if applies == store.AzureBlock {
		c.rejectS3(at, url)
	}
	if applies != "" || !c.given(at) {
		return
	}
	if lock := c.firstGiven(at+".object_lock.mode", at+".object_lock.days"); c.given(lock) {
		c.reject(lock, "directories do not support Object Lock")
		return
	}
	c.reject(at, "not applicable: the store is the directory %s", url)
}

// checkLogin checks that the secrets of the store at a path fit together. For a copy, only storeConfig calls
// it: a copy's secrets must not stop the first store's backups.
func (c *checker) checkLogin(block string, s S3, a Azure) {
	if at := join(block, "s3"); !c.ignoresS3(at + ".") {
		c.checkPair(at, "access_key_id_file", "secret_access_key_file", s.AccessKeyIDFile != "",
			s.SecretAccessKeyFile != "")
		if s.SessionTokenFile != "" && s.AccessKeyIDFile == "" {
			c.reject(at+".session_token_file", "requires access_key_id_file and secret_access_key_file")
		}
	}
	if key := join(block, "azure.key_file"); a.KeyFile != "" && a.SASTokenFile != "" {
		c.reject(join(block, "azure.sas_token_file"), "cannot be combined with %s (%s)", key, c.origin(key))
	}
}

func (c *checker) checkS3(at string, s S3) {
	if s.Endpoint != "" {
		if err := store.CheckEndpoint(s.Endpoint); err != nil {
			c.reject(at+".endpoint", "%v", err)
		} else if strings.HasPrefix(s.Endpoint, "http:") && s.CAFile != "" {
			c.reject(at+".ca_file", "not applicable to a plain http endpoint")
		}
	}
	if s.Profile != "" && c.given(at+".access_key_id_file") {
		c.reject(at+".profile", "cannot be combined with access_key_id_file")
	}
	if err := (store.Encryption{Mode: s.SSE}).Check(); err != nil {
		c.reject(at+".sse", "%v", err)
	} else if err := s.encryption().Check(); err != nil {
		c.reject(at+".kms_key", "%v", err)
	}
	lock := s.ObjectLock
	if c.given(at + ".object_lock.mode") {
		c.checkWord(at+".object_lock.mode", lock.Mode, "governance", "compliance")
	}
	c.checkPair(at+".object_lock", "days", "mode", lock.Days != 0, lock.Mode != "")
	if lock.Days != 0 && lock.Mode != "" {
		checkRange(c, at+".object_lock.days", lock.Days, 1, 36500)
	}
}

func (c *checker) checkEncryption() {
	e := c.Encryption
	if e.None && (len(e.Recipients) > 0 || e.RecipientsFile != "") {
		c.reject("encryption.none", "cannot be combined with recipients")
	}
	if _, err := envelope.ParseRecipients(e.Recipients); err != nil {
		c.reject("encryption.recipients", "%v", err) // the error never repeats a secret key
	}
}

func (c *checker) checkName(cl *Cluster, seen map[string]bool) {
	switch err := object.ValidateClusterName(cl.Name); {
	case cl.Name == "":
		c.reject(cl.at+".name", "required when there are several clusters")
	case err != nil:
		c.reject(cl.at+".name", "%v", err)
	case seen[cl.Name]:
		c.reject(cl.at+".name", "duplicate name %q", cl.Name)
	}
	seen[cl.Name] = true
}

func (c *checker) checkConnection(cl *Cluster) {
	at, secure := cl.at, 0
	for _, e := range cl.Endpoints {
		u, err := url.Parse(e)
		if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" ||
			strings.Trim(u.Path, "/") != "" || u.User != nil {
			c.reject(at+".endpoints", "%q: want a URL such as https://127.0.0.1:2379", e)
			return
		}
		if u.Scheme == "https" {
			secure++
		}
	}
	switch {
	case cl.ambiguous != nil:
	case len(cl.Endpoints) == 0:
		c.reject(at+".endpoints", "required when there are several clusters")
	case secure != 0 && secure != len(cl.Endpoints):
		c.reject(at+".endpoints", "http and https cannot be mixed")
	case secure == 0 && cl.TLS != (host.ClientTLS{}):
		c.reject(c.firstGiven(at+".tls", at+".tls.ca", at+".tls.cert", at+".tls.key"),
			"not applicable to plain http endpoints")
	}
	c.checkPair(at+".tls", "cert", "key", cl.TLS.Cert != "", cl.TLS.Key != "")
	switch lacking := cl.Username != "" && cl.PasswordFile == "" && cl.password == ""; {
	case lacking && c.overridden(at+".username"):
		c.reject(at+".username", "requires a password: set ETCDCTL_PASSWORD, or pass --password-file")
	case lacking:
		c.reject(at+".username", "requires password_file")
	case cl.Username == "" && cl.PasswordFile != "" && c.given(at+".password_file"):
		c.reject(at+".password_file", "requires username")
	}
	checkRange(c, at+".dial_timeout", cl.DialTimeout, shortest, Duration(5*time.Minute))
}

func (c *checker) checkSnapshot(cl *Cluster) {
	s, at := cl.Snapshot, cl.at+".snapshot"
	if _, err := time.LoadLocation(s.Timezone); err != nil {
		c.reject(at+".timezone", "unknown time zone %q: want for example UTC or Europe/Berlin", s.Timezone)
		return // the schedules mean nothing without it
	}
	c.checkWord(at+".member", s.Member, "any", "local")
	checkRange(c, at+".stall_timeout", s.StallTimeout, shortest, Duration(time.Hour))
	checkRange(c, at+".retries", s.Retries, 0, 1000)
	c.checkDecrypting(cl, "snapshot.compact", s.Compact)
	parsed, ok := c.checkSchedule(cl, "snapshot.schedule", s.Schedule)
	if !ok || parsed.IsNever() || !c.given(at+".jitter") {
		return
	}
	if every := Duration(parsed.Interval(time.Now())); s.Jitter >= every {
		c.reject(at+".jitter", "%s is not shorter than the interval of the schedule, %s", s.Jitter, every)
	}
}

func (c *checker) checkSchedule(cl *Cluster, field, text string) (input.Schedule, bool) {
	loc, err := time.LoadLocation(cl.Snapshot.Timezone)
	if err != nil {
		return input.Schedule{}, false // checkSnapshot reports it
	}
	parsed, err := input.ParseSchedule(text, loc)
	if err != nil {
		c.reject(join(cl.at, field), "%v", err)
	}
	return parsed, err == nil
}

// checkDecrypting checks the schedule of a job that decrypts backups.
func (c *checker) checkDecrypting(cl *Cluster, field, text string) {
	parsed, ok := c.checkSchedule(cl, field, text)
	if ok && !parsed.IsNever() && c.Encryption.IdentityFile == "" && !c.Encryption.None {
		c.reject(join(cl.at, field), "requires encryption.identity_file, to decrypt backups")
	}
}

func (c *checker) checkChanges(cl *Cluster) {
	ch, at := cl.Changes, cl.at+".changes"
	if ch.Enabled && c.given(at+".enabled") && cl.Snapshot.Schedule == input.ScheduleNever {
		c.reject(at+".enabled", "requires snapshot.schedule: changes cannot be restored without a snapshot")
	}
	checkRange(c, at+".flush", ch.Flush, shortest, Duration(time.Hour))
	checkRange(c, at+".proof", ch.Proof, shortest, Duration(24*time.Hour))
	segment := checkRange(c, at+".segment", ch.Segment, Size(64<<10), Size(64<<20)) // it is built in memory
	spool := checkRange(c, at+".spool", ch.Spool, Size(1<<20), Size(1<<40))
	if segment && spool && ch.Spool < 2*ch.Segment {
		c.reject(c.firstGiven(at+".spool", at+".segment"), "a spool of %s cannot hold two segments of %s",
			ch.Spool, ch.Segment)
	}
}

func (c *checker) checkHealth(cl *Cluster) {
	h, at := cl.Health, cl.at+".health"
	checkRange(c, at+".interval", h.Interval, shortest, Duration(10*time.Minute))
	checkRange(c, at+".compare", h.Compare, shortest, Duration(7*24*time.Hour))
	if h.Compare < h.Interval {
		c.reject(c.firstGiven(at+".compare", at+".interval"), "compare (%s) is shorter than interval (%s)",
			h.Compare, h.Interval)
	}
}

func (c *checker) checkRetention(cl *Cluster) {
	r, at := cl.Retention, cl.at+".retention"
	for field, n := range map[string]int{
		"last": r.Last, "hourly": r.Hourly, "daily": r.Daily, "weekly": r.Weekly, "monthly": r.Monthly,
	} {
		if n < 0 {
			c.reject(join(at, field), "%d is negative", n)
		}
	}
	if r == (Retention{AnyMoment: r.AnyMoment}) {
		c.reject(at, "every rule is 0: no backup would be kept")
	}
}

// checkDaemon returns the problems that only the daemon has.
func (c *Config) checkDaemon() Problems {
	k := &checker{Config: c}
	if c.Store == "" {
		k.reject("store", "required: s3://bucket/prefix, az://container/prefix, or the absolute path of a directory")
	}
	k.checkListenTLS()
	const never = input.ScheduleNever
	work, writes := false, false
	for _, cl := range c.Clusters {
		if cl.ambiguous != nil && (cl.Secondary == "" || cl.Snapshot.Schedule != never) {
			k.reject(cl.at, "%v: set the endpoints, or give the cluster the name of its etcd", cl.ambiguous)
		}
		writes = writes || cl.Snapshot.Schedule != never || cl.Snapshot.Compact != never
		work = work || cl.Prune.Schedule != never || cl.Verify.Schedule != never ||
			cl.Verify.Deep != never || cl.Drill.Schedule != never || cl.Standby.Dir != ""
	}
	for _, cp := range c.Copies {
		work = work || cp.Schedule != never || cp.Prune != never
		if placeOf(cp.Store, cp.Server()) == placeOf(c.Store, c.Stores().Server()) {
			k.reject("store", "%s is the copy %q, which is filled from the store", c.Store, cp.Name)
		}
	}
	if !work && !writes {
		k.reject("clusters", "every schedule is never: there is nothing to do")
	}
	if e := c.Encryption; writes && !e.None && len(e.Recipients) == 0 && e.RecipientsFile == "" {
		k.reject("encryption", "set recipients (age1...), or none: true")
	}
	return k.problems
}
