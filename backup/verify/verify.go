package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
)

// Options choose the backups to verify, and how thoroughly. Of the change log, the part after each backup up
// to the next one is verified; unless backups are named, also all revisions that were never verified; and all
// of it with All.
type Options struct {
	Repo *repo.Repo
	// IDs are the backups to verify; point.Newest is allowed. By default: all with All, or the Last newest
	// ones, or the newest one of each history around a break.
	IDs  []object.SnapshotID
	Last int
	All  bool
	// Kept adds the backups that this policy would keep if they were verified; nil adds none.
	Kept *retention.Policy
	// Identities decrypt. Without any, only the stored bytes of an encrypted backup are verified.
	Identities []age.Identity
	// OpenKits also decrypts the node kits, and checks whether they can restore an empty machine.
	OpenKits bool
	// Scratch is the directory for a decrypted database. It holds one at a time.
	Scratch string
	// Boot, if set, starts a scratch etcd on the database and reads it back: a deep verification. That also
	// rebuilds databases along the change log, and compares them with the hashes that members reported.
	Boot Boot
	// Without lists the keys of segments to ignore, separated by commas.
	Without string
	// Host names this machine in the recorded results.
	Host     string
	Progress point.Progress
	// Now is time.Now, except in tests.
	Now    func() time.Time
	Limits Limits

	kits []KitVerdict // to match with the backup that is being verified
	// catalog has the change log to compare backups with; nil outside Run.
	catalog      *repo.Catalog
	falseIndexes []Damage
}

// named reports whether certain backups were named.
func (o *Options) named() bool {
	return len(o.IDs) > 0 && !slices.Equal(o.IDs, []object.SnapshotID{point.Newest})
}

// byDefault reports whether the choice of backups is left to the verification.
func (o *Options) byDefault() bool { return !o.named() && !o.All && o.Last == 0 }

// Boot restores a snapshot file (with etcd's trailer) into a scratch etcd, reads it back and compares it with
// the manifest. It returns how long it took until etcd answered. It may use the file's directory, and leaves
// nothing there.
type Boot func(ctx context.Context, file string, m *object.Manifest) (seconds float64, err error)

// Report is the outcome of a verification.
type Report struct {
	Store   string `json:"store"`
	Cluster string `json:"cluster"`
	// OK is set if everything was read, and no damage was found.
	OK      bool      `json:"ok"`
	Backups []Verdict `json:"backups"`
	// Changes are the verified change logs, one for each timeline.
	Changes []ChangesVerdict `json:"changes,omitempty"`
	// Documents counts the small documents that were read in addition to the manifests of Backups.
	Documents        int      `json:"documents"`
	DamagedDocuments []Damage `json:"damaged_documents,omitempty"` // and node kits and indexes
	// UnreadableDocuments are those with [ResultUnreadable].
	UnreadableDocuments []Damage `json:"unreadable_documents,omitempty"`
	// Kits has a verdict for each host if the kits were opened. Their problems are no damage.
	Kits []KitVerdict `json:"kits,omitempty"`
	Leftovers
	// Newer is the refusal of a document of a newer version, which is among the unreadable ones.
	Newer error `json:"-"`
}

// Verdict is the outcome for one backup.
type Verdict struct {
	ID       object.SnapshotID `json:"id"`
	Time     time.Time         `json:"time"`
	Timeline object.Timeline   `json:"timeline"`
	Revision object.Revision   `json:"revision"`
	Level    string            `json:"level"` // how thorough the check was: coord.LevelBytes and so on
	OK       bool              `json:"ok"`
	Result   string            `json:"result"` // one of the results below
	Problem  string            `json:"problem,omitempty"`
	Bytes    int64             `json:"bytes"` // stored bytes that were read
	Seconds  float64           `json:"seconds"`
	// RestoreSeconds is how long a deep verification took until etcd answered.
	RestoreSeconds float64 `json:"restore_seconds,omitempty"`
	// Note is about a step that was not possible, such as recording the result.
	Note   string        `json:"note,omitempty"`
	Signed trust.Verdict `json:"signed,omitzero"` // who signed the manifest

	// Unknown is set if its data could not be read, which does not make it damaged.
	Unknown bool `json:"-"`
	removed bool // by a prune, since it was listed
	// mixed is set if the change log does not continue it, and notJoined if they could not be compared.
	mixed     *timeline.ContradictionError
	notJoined error
}

// The results of a verification.
const (
	ResultOK    = "ok"
	ResultBytes = "bytes only" // nothing was decrypted, since there was no identity
	ResultBad   = "bad"
)

func resultOf(ok bool, level string) string {
	switch {
	case !ok:
		return ResultBad
	case level == coord.LevelBytes:
		return ResultBytes
	}
	return ResultOK
}

// Damage is a damaged document.
type Damage struct {
	Key     string `json:"key"`
	Problem string `json:"problem"`
}

// Run reads every byte of the chosen backups and of their change log, and every small document of the
// repository. The report contains all damage; an error means that they could not be read. Each result is
// recorded in the repository if that is allowed.
func Run(ctx context.Context, o Options) (*Report, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if err := o.Repo.Trust().Newer(); err != nil {
		return nil, err
	}
	catalog, entries, err := o.choose(ctx)
	if err != nil {
		return nil, err
	}
	if catalog, err = point.WithoutSegments(catalog, o.Without); err != nil {
		return nil, err
	}
	o.catalog = catalog
	rep := &Report{
		Store: o.Repo.Store().String(), Cluster: o.Repo.Cluster(), Backups: []Verdict{},
		Leftovers: LeftoversOf(catalog),
	}
	if err := o.readDocuments(ctx, rep); err != nil {
		return nil, err
	}
	if err := o.readKits(ctx, rep); err != nil {
		return nil, err
	}
	for i, e := range entries {
		if i == len(entries)-1 {
			o.kits = rep.Kits
		}
		stage := fmt.Sprintf("verify %d/%d", i+1, len(entries))
		v, err := o.Backup(ctx, e, stage)
		if errors.Is(err, envelope.ErrNoIdentity) && o.byDefault() && i < len(entries)-1 {
			blind := o // a backup for former recipients must not keep the newest one from being verified
			blind.Identities = nil
			v, err = blind.Backup(ctx, e, stage)
		}
		if err != nil {
			return nil, err
		}
		if !v.removed {
			rep.Newer = cmp.Or(rep.Newer, o.Repo.Documents().Refused(e.Manifest.Key))
			rep.Backups = append(rep.Backups, v)
		}
	}
	o.kits = nil
	if rep.Changes, err = o.changeLogs(ctx, catalog, entries, rep.Backups); err != nil {
		return nil, err
	}
	rep.DamagedDocuments = append(rep.DamagedDocuments, o.falseIndexes...)
	rep.OK = len(rep.Problems())+len(rep.Unreadable()) == 0 &&
		!slices.ContainsFunc(rep.Backups, Verdict.Refused)
	return rep, nil
}

// Problems describes everything that is damaged or missing.
func (r *Report) Problems() (all []string) {
	for _, v := range r.Backups {
		if !v.OK && !v.Refused() && v.Result != ResultUnreadable {
			all = append(all, fmt.Sprintf("backup %s: %s", v.ID, v.Problem))
		}
	}
	for _, v := range r.Changes {
		for _, f := range v.Findings {
			if !f.Unreadable {
				all = append(all, strings.TrimPrefix(f.Key+": "+f.Problem, ": "))
			}
		}
	}
	for _, m := range r.Missing {
		all = append(all, fmt.Sprintf("backup %s: its data is missing", m.ID))
	}
	for _, o := range r.Implausible {
		all = append(all, o.Key+": "+o.Problem)
	}
	for _, d := range r.DamagedDocuments {
		all = append(all, d.Key+": "+d.Problem)
	}
	return all
}

// choose lists the repository and picks the backups to verify, the newest last.
func (o *Options) choose(ctx context.Context) (*repo.Catalog, []repo.Entry, error) {
	ids := o.IDs
	if len(ids) == 0 && !o.All && o.Last == 0 {
		ids = []object.SnapshotID{point.Newest}
	}
	list := o.Repo.FoldedCatalog
	if o.Without != "" {
		list = o.Repo.Catalog
	}
	all, err := list(ctx)
	if err != nil {
		return nil, nil, err
	}
	// Other commands then see a deleted segment too. Not every role can write the summary.
	_ = repo.RenewSummary(ctx, o.Repo, all)
	catalog, damaged, err := point.UsableCatalog(ctx, o.Repo, all, ids)
	if err != nil {
		return nil, nil, err
	}
	entries, err := point.Find(o.Repo, catalog, ids)
	entries = append(damaged, entries...)
	if err == nil && o.byDefault() {
		entries, err = o.withOtherHistories(ctx, catalog, entries)
	}
	if err == nil && o.Kept != nil {
		entries, err = o.unproven(ctx, catalog, entries)
	}
	if err != nil || len(ids) > 0 {
		return catalog, entries, err
	}
	entries = catalog.Backups()
	if o.All {
		return catalog, append(timeline.ArchiveOf(catalog).Backups(), entries...), nil
	}
	return catalog, entries[max(0, len(entries)-o.Last):], nil
}

// Backup verifies one backup and records the result.
func (o *Options) Backup(ctx context.Context, e repo.Entry, stage string) (Verdict, error) {
	v := Verdict{
		ID: e.ID, Time: e.ID.Time(), Timeline: e.Timeline, Revision: e.Revision, Level: coord.LevelBytes,
	}
	begun := time.Now()
	err := o.checkBackup(ctx, e, &v, stage)
	v.Seconds = time.Since(begun).Seconds()
	untrusted := errors.Is(err, trust.ErrUntrusted)
	// Neither means that the data is damaged. A recorded result would make prune remove backups that are only
	// archived.
	if v.Unknown = untrusted || errors.Is(err, store.Unreadable); v.Unknown {
		v.Problem, v.Result = err.Error(), resultOfUnread(err)
		several := o.All || o.Kept != nil || o.Last > 1 || len(o.IDs) > 1
		if untrusted && !errors.Is(err, object.ErrDamaged) && !several {
			return v, err
		}
		return v, nil
	}
	about := false
	if v.Problem, about = damage.Of(ctx, err); err != nil && !about {
		return v, err
	}
	if !o.named() && errors.Is(err, store.NotFound) {
		_, gone := o.Repo.Store().Head(ctx, e.Manifest.Key)
		if v.removed = errors.Is(gone, store.NotFound); v.removed {
			return v, nil
		}
	}
	v.OK = v.Problem == ""
	v.Result = resultOf(v.OK, v.Level)
	o.record(ctx, &v)
	return v, ctx.Err()
}

// record stores the result. A failure to store it does not change it.
func (o *Options) record(ctx context.Context, v *Verdict) {
	err := o.Repo.Marks().PutVerification(ctx, coord.Verification{
		ID: v.ID, Level: v.Level, OK: v.OK, Problem: v.Problem, At: o.Now(), Host: o.Host, Seconds: v.Seconds,
		RestoreSeconds: v.RestoreSeconds,
	})
	if err == nil {
		return
	}
	if v.Note != "" {
		v.Note += "; "
	}
	v.Note += "the verified mark could not be written: " + err.Error()
}

// ResultUnreadable is the result of an object that the store has and does not return, as it is archived or
// its KMS key is unavailable. That is no damage, and is never recorded.
const ResultUnreadable = "unreadable"

// Unreadable describes every object that the store did not return.
func (r *Report) Unreadable() (all []string) {
	for _, v := range r.Backups {
		if v.Result == ResultUnreadable {
			all = append(all, v.Problem)
		}
	}
	for _, v := range r.Changes {
		for _, f := range v.Findings {
			if f.Unreadable {
				all = append(all, f.Problem)
			}
		}
	}
	for _, d := range r.UnreadableDocuments {
		all = append(all, d.Problem)
	}
	return all
}

// addDocument reports the problem of a document or a node kit.
func (r *Report) addDocument(key string, problem error) {
	to := &r.DamagedDocuments
	if errors.Is(problem, store.Unreadable) {
		to = &r.UnreadableDocuments
	}
	if object.IsRefusal(problem) {
		r.Newer = problem
	}
	*to = append(*to, Damage{Key: key, Problem: problem.Error()})
}

func (v *ChangesVerdict) result() string {
	if !v.OK && !slices.ContainsFunc(v.Findings, func(f ChangesFinding) bool { return !f.Unreadable }) {
		return ResultUnreadable
	}
	return resultOf(v.OK, v.Level)
}

// checkArchived marks a backup whose data is in an archive. An object keeps its storage class while it is
// retrieved, so one byte is requested. For a role that cannot read data, the class alone decides.
func (b *Backup) checkArchived(ctx context.Context, r *repo.Repo, data store.Info) error {
	if !data.Archived || !b.Good() {
		return nil
	}
	body, err := r.Store().Get(ctx, data.Key, 0, 1)
	switch {
	case err == nil:
		return body.Close()
	case errors.Is(err, store.Unreadable), errors.Is(err, store.Denied):
		b.Problem, b.Unreadable = fmt.Sprintf("%s is archived, and must be retrieved first", data.Key), true
	case !errors.Is(err, store.NotFound): // else it was pruned since the listing
		return err
	}
	return nil
}

// The results of a backup that was not read because of its signature. Neither is damage.
const (
	ResultUnsigned  = "unsigned"
	ResultUntrusted = "untrusted" // its key is unknown or revoked
)

// resultOfUnread returns the result of a backup whose data was not read because of err.
func resultOfUnread(err error) string {
	switch v, refused := trust.VerdictOf(err); {
	case errors.Is(err, store.Unreadable):
		return ResultUnreadable
	case !refused || v.State == trust.Forged || errors.Is(err, object.ErrDamaged):
		return ResultBad
	case v.State == trust.Unsigned:
		return ResultUnsigned
	}
	return ResultUntrusted
}

// Refused reports whether the backup was not read because no trusted host has signed it.
func (v Verdict) Refused() bool { return v.Result == ResultUnsigned || v.Result == ResultUntrusted }
