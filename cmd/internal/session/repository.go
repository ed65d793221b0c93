package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/copies"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
)

// OpenStore opens the configured store.
func (s *Session) OpenStore(ctx context.Context) (store.Store, error) {
	sc, err := s.Config.StoreConfig()
	if err != nil {
		return nil, err
	}
	sc.S3.Links = s.Links
	return store.Open(ctx, sc)
}

// Repository opens the repository for reading. If its identity is damaged or was overwritten, it warns and
// continues.
func (s *Session) Repository(ctx context.Context) (*repo.Repo, error) {
	r, err := s.IntactRepository(ctx)
	if bad := new(repo.IdentityError); r == nil || !errors.As(err, &bad) {
		return r, err
	}
	s.Warn("%v", err)
	if errors.Is(err, store.Unreadable) || errors.Is(err, object.ErrNewerFormat) {
		return r, nil
	}
	s.Warn("reading continues; put that file back from the bucket's versions or from a copy")
	return r, nil
}

// IntactRepository opens the repository for commands that add or remove backups: it must certainly be this
// cluster's. On a machine without a configuration file, the only repository of a store is used.
func (s *Session) IntactRepository(ctx context.Context) (*repo.Repo, error) {
	st, err := s.OpenStore(ctx)
	if err != nil {
		return nil, err
	}
	name := s.ClusterName() // the configuration need not know it
	if name == "" {
		cl, err := s.Cluster()
		if err != nil {
			return nil, err
		}
		name = cl.Name
	}
	r, err := s.OpenMeant(ctx, st, name)
	if err != nil {
		return r, err
	}
	if _, ok := r.Identity(); ok || s.ClusterName() != "" {
		return r, nil
	}
	names, err := repo.Clusters(ctx, st)
	switch {
	case err != nil || len(names) == 0: // the caller reports an empty store
		return r, nil //nolint:nilerr // this role cannot list the whole store
	case slices.Contains(names, name): // a daemon has just created it
		return s.OpenRepository(ctx, st, name)
	case len(names) == 1 && s.Config.Path() == "":
		s.Note("the store holds backups of one cluster, %q", names[0])
		return s.OpenRepository(ctx, st, names[0])
	}
	return nil, fail.New(fail.Usage, fmt.Errorf("%s holds no backups of cluster %q, but of %s", st, name,
		strings.Join(names, ", ")), "name one with --cluster NAME")
}

// OpenMeant is OpenRepository, except that a repository's own URL names the cluster if the user has not.
func (s *Session) OpenMeant(ctx context.Context, st store.Store, name string) (*repo.Repo, error) {
	r, err := s.OpenRepository(ctx, st, name)
	other, isRepository := errors.AsType[*repo.NestedError](err)
	if isRepository && s.ClusterName() == "" && s.Restored == "" && name == s.Config.Clusters[0].Name {
		return s.OpenRepository(ctx, st, other.Cluster)
	}
	return r, err
}

// OpenRepository opens a repository with this machine's key and the keys that operators have allowed. It may
// return one with an error, as repo.Open does.
func (s *Session) OpenRepository(ctx context.Context, st store.Store, name string) (*repo.Repo, error) {
	policy, err := s.TrustPolicy()
	if err != nil {
		return nil, err
	}
	r, err := repo.Open(ctx, st, name)
	if r == nil {
		return nil, err
	}
	warning, failed := r.Trusting(policy).Signers().Apply(ctx)
	if failed != nil {
		return nil, failed
	}
	if failed := s.applyCurrentSigners(ctx, r); failed != nil {
		return nil, failed
	}
	if warning != "" {
		s.Warn("%s", warning)
	}
	if policy.AllowUnsigned == trust.OnlyRevoked {
		s.Warn("what revoked hosts have signed is accepted")
	} else if policy.AllowUnsigned != "" {
		s.Warn("signatures are not enforced: %s", policy.AllowUnsigned)
	}
	s.Repos = append(s.Repos, r)
	return r, err
}

// TrustPolicy returns the policy on signatures from configuration and flags.
func (s *Session) TrustPolicy() (*trust.Policy, error) {
	var more []trust.Pin
	for _, line := range s.Flags.Trust {
		pin, err := trust.ParsePin(line)
		if err != nil {
			return nil, s.Usage("--trust: %v", err)
		}
		more = append(more, pin)
	}
	policy, err := s.Config.TrustPolicy(more...)
	if err != nil {
		return nil, err
	}
	policy.AllowUnsigned, policy.IgnoreUnverified = s.Flags.AllowUnsigned, s.Flags.IgnoreUnverified
	for _, pin := range s.Vouched {
		policy.Ring.AddMore(pin)
	}
	policy.Caretaker = s.Operation.Trust == Caretaker
	return policy, nil
}

// refuseNewer gives all commands the same exit code for a document of a newer version, wherever they meet it.
// Deeper down, fail.Unsafe would be taken for a verdict on the cluster.
func refuseNewer(err error) error {
	if errors.Is(err, object.ErrNewerFormat) && !errors.Is(err, errAnswered) {
		return fail.Refused(err, "")
	}
	return err
}

// noteNewer names a document of a newer version that the command did not depend on.
func (s *Session) noteNewer() {
	for _, r := range s.Repos {
		if all := r.Documents().Refusals(); len(all) > 0 {
			s.Warn("not read: %v", all[0])
			return
		}
	}
}

// noteIgnored lists the objects that the command ignored because of their signatures.
func (s *Session) noteIgnored() {
	const shown = 3
	var all []object.Ignored
	seen := map[string]bool{} // a command may have opened a repository twice
	for _, r := range s.Repos {
		for _, m := range r.Documents().Ignored() {
			if !seen[m.Key] {
				all = append(all, m)
			}
			seen[m.Key] = true
		}
	}
	for _, m := range all[:min(shown, len(all))] {
		if m.Signed.State == trust.Unread {
			s.Warn("ignored %s: it is unreadable", m.Key)
			continue
		}
		if m.Signed.State == trust.Forged && m.Signed.Host != "" {
			s.Warn("ignored %s: it is signed by %s in another host's name", m.Key, m.Signed.Host)
			continue
		}
		s.Warn("ignored %s: no trusted host has signed it (%s)", m.Key, m.Signed)
	}
	if more := len(all) - shown; more > 0 {
		s.Warn("ignored %s for the same reason", term.Counted(more, "more object", "more objects"))
	}
}

// storePatience is how long a store can take to return one small document before another store is used.
const storePatience = 15 * time.Second

// StoreNames returns the names of the first store and of the copies that can stand in for it.
func StoreNames(s *Session) []string {
	names := []string{copies.First}
	for _, cp := range s.Config.Stores().Spares() {
		names = append(names, cp.Name)
	}
	return names
}

// InStore returns a silent session for the store of a name.
func InStore(s *Session, name string) *Session {
	other := s.Silent()
	other.Config = s.Config.Stores().Using(name)
	return other
}

// ReachRepository is Repository within storePatience. The session must not be used again after an error.
func ReachRepository(ctx context.Context, s *Session) (*repo.Repo, error) {
	ctx, cancel := context.WithTimeout(ctx, storePatience)
	defer cancel()
	r, err := copies.Within(ctx, s.Repository)
	if errors.Is(err, copies.ErrSilent) {
		err = fail.Hint(err, "to wait longer, add --store "+cmp.Or(s.Config.Stores().CopyInUse(), copies.First))
	}
	return r, err
}

// SwitchStore continues the command as if --store had named a copy. The commands that it prints for other
// masters then have that flag.
func SwitchStore(s *Session, name string) error {
	s.Set(Store, name)
	return s.Reconfigure()
}

// chooseVersions applies --s3-oldest-versions.
func (s *Session) chooseVersions(cfg *config.Config) error {
	switch {
	case !s.Flags.S3OldestVersions:
		return nil
	case store.AbilitiesOfURL(cfg.Store).Mounted:
		return s.Usage("--s3-oldest-versions needs a bucket: the directory %s has no versions", cfg.Store)
	case cfg.Store != "" && !store.AbilitiesOfURL(cfg.Store).Versions:
		return s.Usage("--s3-oldest-versions needs an s3:// store: steward reads no versions in %s", cfg.Store)
	}
	cfg.Stores().ReadOldestVersions()
	return nil
}

// hiddenByVersions are the errors that an overwritten or deleted object causes.
var hiddenByVersions = []error{
	store.NotFound, store.Damaged, object.ErrDamaged, envelope.ErrDamaged, changelog.ErrDamaged,
	repo.ErrNoData, point.ErrNone,
}

// adviseVersions adds --s3-oldest-versions to the hint of a restore that lacks an object of a bucket.
func (s *Session) adviseVersions(err error) error {
	gap, unreachable := errors.AsType[*changelog.UnreachableError](err)
	hidden := unreachable && gap.Below > 0 ||
		slices.ContainsFunc(hiddenByVersions, func(kind error) bool { return errors.Is(err, kind) })
	if !hidden || errors.Is(err, store.Unreadable) || s.Flags.S3OldestVersions ||
		!store.AbilitiesOfURL(s.Config.Store).Versions || !strings.HasPrefix(s.Operation.Command, "restore ") {
		return err
	}
	advice := hint.Plain("if objects were overwritten or deleted in a bucket with versions, add --s3-oldest-versions")
	if other := AdviceFor(err); !other.IsZero() {
		advice = hint.F("%s; otherwise: %s", advice, other)
	}
	return fail.Hint(err, advice)
}

// applyCurrentSigners adds today's revocations to a repository that is read in its oldest versions. Those
// have every list that was deleted or overwritten, but not one whose name an attacker had used before.
func (s *Session) applyCurrentSigners(ctx context.Context, oldest *repo.Repo) error {
	if !store.ReadsOldest(oldest.Store()) {
		return nil
	}
	sc, err := s.Config.StoreConfig()
	if err != nil {
		return err
	}
	sc.URL = repo.StoreURL(oldest.Store())
	sc.S3.Oldest = nil
	st, err := store.Open(ctx, sc)
	if err != nil {
		return err
	}
	current, err := repo.OpenLater(st, oldest.Cluster())
	if err == nil {
		_, err = current.Trusting(oldest.Trust()).Signers().Apply(ctx)
	}
	return err
}

// checkAzureFlags refuses a flag that would be ignored. Besides the store, an argument such as that of --to
// or --from-file can be in Azure.
func (s *Session) checkAzureFlags(cfg *config.Config) error {
	named := append([]string{cfg.Store}, s.Line.Arguments...)
	for _, f := range s.Line.Typed().Flags {
		named = append(named, f.value())
	}
	inAzure := func(url string) bool { return store.AbilitiesOfURL(url).Settings == store.AzureBlock }
	showsThem := s.Operation.Command == "config show" // as a hint about a copy's destination does
	if cfg.Store == "" || showsThem || slices.ContainsFunc(named, inAzure) {
		return nil
	}
	for _, f := range s.Line.Typed().Flags {
		if strings.HasPrefix(f.Field, "azure.") {
			return s.Usage("--%s needs an az:// store, not %s", f.Name, cfg.Store)
		}
	}
	return nil
}

// localOrigin stands in the place of a flag's name for the settings of the local store.
const localOrigin = "the local store"

// plainByDefault lets a person without any key have a backup. etcd's own data beside it are plain too.
var plainByDefault = config.Flag{Name: localOrigin, Field: "encryption.none", Value: "true"}

// EncryptLocally comes before a backup without a store. Unless the person has chosen, it encrypts to their
// identity. Reading that is left until now, since a resume or a rollback needs none.
func (s *Session) EncryptLocally() {
	if !slices.Contains(s.Sources.Flags, plainByDefault) {
		return
	}
	if keys := s.OwnRecipients(); keys != nil {
		s.Config.Encryption.None, s.Config.Encryption.Recipients = false, keys
	}
}

// OwnRecipients returns the public keys of the person's identities, as far as age can combine them.
func (s *Session) OwnRecipients() (keys []string) {
	ids, err := s.Identities()
	if err != nil {
		s.Warn("not encrypted to the identity: %v", err)
	}
	s.TypedIdentities = ids // a pipe cannot be read again
	all := slices.Clone(s.Person.Recipients)
	for _, id := range ids {
		all = append(all, PublicKeyOf(id))
	}
	for _, key := range all {
		if _, unfit := envelope.ParseRecipients(append(keys, key)); unfit == nil {
			keys = append(keys, key)
		}
	}
	return keys
}

// NoStore reports whether the user has configured no store. The session may use the local one.
func (s *Session) NoStore() bool {
	return s.Config.Store == "" ||
		slices.ContainsFunc(s.Sources.Flags, func(f config.Flag) bool { return f.Name == localOrigin })
}

// LocalStoreDir returns the directory of the local store, which need not exist.
func (s *Session) LocalStoreDir() string { return filepath.Join(s.StateDir(), "store") }

// UseLocalStore gives a session without a store a directory beside the journals, for plans that need only
// this machine. A configured store stays in use even if it is unreachable: it may have an open plan.
func (s *Session) UseLocalStore() error {
	if s.Config.Store != "" {
		return nil
	}
	dir, err := rootdir.MakeState(s.LocalStoreDir())
	if err != nil {
		return fail.Hint(fmt.Errorf("create the directory for plans: %w", err),
			"run it as root, or choose a --state-dir that no other user can change")
	}
	own := []config.Flag{{Name: localOrigin, Field: "store", Value: dir}}
	if s.Config.Encryption.IsUnchosen() {
		own = append(own, plainByDefault)
	}
	s.Sources.Flags = slices.Concat(s.Sources.Flags, own)
	return s.Reconfigure()
}

// FindLocalStore is UseLocalStore if an earlier command has created that store.
func (s *Session) FindLocalStore() error {
	if _, err := os.Lstat(s.LocalStoreDir()); err == nil {
		return s.UseLocalStore()
	}
	return nil
}

// explainPatience bounds the record of a restore that needs no store.
const explainPatience = 5 * time.Second

// ExplainRestore records a restore that has not read the store, so that its cluster is no break in history.
func ExplainRestore(ctx context.Context, s *Session, id object.ClusterID, rev object.Revision) bool {
	if s.Config.Store == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, explainPatience)
	defer cancel()
	r, err := ReachRepository(ctx, s.Silent())
	if err != nil {
		return false
	}
	_, used := r.Identity()
	return used && timeline.NoteRestore(ctx, r, id, rev) == nil
}

// ExplainRestart is ExplainRestore for the cluster that runs now, under its old ID.
func ExplainRestart(ctx context.Context, s *Session, access probe.Access, rev int64) {
	if s.Config.Store == "" {
		return
	}
	v, err := probe.Look(ctx, access, probe.Options{})
	if err != nil || !ExplainRestore(ctx, s, object.ClusterID(v.Agreed().ClusterID), object.Revision(rev)) {
		s.Note("the store does not know of this restore; if health reports a break, type: %s",
			timeline.AcceptCommand)
	}
}
