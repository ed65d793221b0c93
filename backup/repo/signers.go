package repo

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// signersLists are the lists of allowed signers in a repository. The newest one of an operator says which
// hosts are allowed. A revocation in any list of an operator or of the join code counts for good.
type signersLists struct {
	docs  *object.Documents
	whole store.Store
}

// ofRoster returns the lists of the repository that has the masters' roster.
func (l signersLists) ofRoster() signersLists {
	if p := l.docs.Trust; p != nil && p.RosterCluster != "" && p.RosterCluster != l.docs.Cluster {
		l.docs = &object.Documents{
			Store: scoped{st: l.whole, prefix: p.RosterCluster + "/"}, Cluster: p.RosterCluster, Trust: p,
		}
	}
	return l
}

// Apply pins the keys of the roster and of the newest list of allowed signers, applies the revocations that
// it can verify, and notes the others for [trust.Policy.Unverified]. The warning is why there is no list, or
// why an older or a remembered one applies.
func (l signersLists) Apply(ctx context.Context) (warning string, err error) {
	if l.docs.Trust == nil {
		return "", nil
	}
	main := l.ofRoster()
	var hosts []trust.Pin
	var failed error
	var wg sync.WaitGroup
	wg.Go(func() { hosts, failed = coord.RosterHosts(ctx, main.docs) })
	s, err := l.read(ctx) // if the store is unreachable, it still has the remembered lists
	wg.Wait()
	for _, pin := range hosts {
		// A master that is missing from the roster may have the best backup, so it is refused, not ignored.
		l.docs.Trust.Ring.AddRoster(pin)
	}
	if newest := s.newest(byOperator); newest != nil {
		newest.signers.Apply(l.docs.Trust.Ring)
	}
	l.applyRevocations(ctx, s, err == nil)
	if err == nil && main.docs != l.docs { // the same masters write both
		var shared *storedLists
		shared, err = main.read(ctx)
		main.applyRevocations(ctx, shared, err == nil)
	}
	if err = cmp.Or(object.ExceptRefusal(failed), err); err != nil {
		return "", err
	}
	if newer := cmp.Or(l.docs.Trust.Newer(), failed); newer != nil {
		return newer.Error(), nil //nolint:nilerr // only a warning, since backups must go on
	}
	return l.warning(s), nil
}

// applyRevocations keeps the earlier unverified ones unless the store was read.
func (l signersLists) applyRevocations(ctx context.Context, s *storedLists, isRead bool) {
	ring := l.docs.Trust.Ring
	for _, revoked := range s.revocations().Signers {
		ring.Revoke(revoked.Key, revoked.Revoked)
	}
	for _, set := range s.decided().Earlier {
		ring.AddEarlier(set.SHA256.String(), set.Key, set.Until, l.readEarlier(ctx, set))
	}
	if !isRead {
		return
	}
	var dismissed []string
	sums := s.decided().Dismissed
	for _, d := range s.lists {
		if slices.Contains(sums, d.sum) {
			dismissed = append(dismissed, signersKey(d.serial))
		}
	}
	repository := fmt.Sprint(l.docs.Store, store.ReadsOldest(l.docs.Store))
	ring.SetNewer(repository, s.newer())
	ring.SetUnverified(repository, s.unverified(), dismissed...)
	for _, by := range remembered {
		if newest := s.newest(by); newest != nil && !newest.isRemembered {
			l.remember(by, newest.doc)
		}
	}
}

func (l signersLists) warning(s *storedLists) string {
	for _, by := range remembered {
		if newest := s.newest(by); newest != nil && newest.isRemembered {
			return fmt.Sprintf("list %d of allowed signers is missing from the store; this machine has seen it and "+
				"still applies it", newest.serial)
		}
	}
	if ignored := s.ignored(); len(ignored) > 0 && len(l.docs.Trust.Ring.Operators()) > 0 {
		return fmt.Sprintf("lists of allowed signers ignored: %d, such as %s: %v", len(ignored),
			signersKey(ignored[0].serial), ignored[0].problem)
	}
	return ""
}

// remembered are the authorities whose newest list each host keeps, against its deletion from the store.
var remembered = []authority{byOperator, byJoinCode}

// remember keeps a list on this host. If that fails, the store alone decides.
func (l signersLists) remember(by authority, doc []byte) {
	if path := l.rememberedFile(by); path != "" {
		_ = atomicfile.Write(path, doc, 0o600)
	}
}

// rememberedFile returns where this host remembers a list of this repository; "" if nowhere.
func (l signersLists) rememberedFile(by authority) string {
	name := map[authority]string{byOperator: "allowed-signers", byJoinCode: "revoked-signers"}[by]
	if l.docs.Trust.StateDir == "" || name == "" {
		return ""
	}
	repository := l.docs.Store.String()
	if first := l.docs.Trust.FirstStore; first != "" {
		repository = first + "/" + filepath.Base(repository)
	}
	sum := sha256.Sum256([]byte(repository))
	return filepath.Join(l.docs.Trust.StateDir, fmt.Sprintf("%s-%x.json", name, sum[:8]))
}

// readRemembered returns the lists that this host has seen, and that still count.
func (l signersLists) readRemembered(ctx context.Context) (all []*listDocument) {
	for _, by := range remembered {
		doc, _ := rootdir.ReadFile(l.rememberedFile(by), listMax)
		if d := l.open(ctx, doc); d.by == by && d.signers != nil {
			d.isRemembered, all = true, append(all, d)
		}
	}
	return all
}

// authorityOf returns what a signature on a list is worth. An operator's key that only this machine knows
// does not count on a master, where an intruder would have it, nor beside a join code.
func (l signersLists) authorityOf(v trust.Verdict) authority {
	p := l.docs.Trust
	hasRoster := p.RosterKey != trust.Key{}
	switch {
	case hasRoster && v.Key == p.RosterKey && v.State != trust.Forged:
		return byJoinCode
	case v.State != trust.Trusted:
	case slices.Contains(p.Ring.Operators(), v.Key), !hasRoster && !p.Ring.IsMaster():
		return byOperator
	}
	return byAnybody
}

// Change stores a changed copy of the newest list of allowed signers, signed with an operator's key, unless
// change returns false. It refuses to replace the list of an operator whose key is not pinned here, unless
// replace is true: the hosts in that list would no longer be trusted.
//
// With the key of the join code, or of this host, the list has only revocations. This host's are unverified.
func (l signersLists) Change(ctx context.Context, by *trust.Signer, replace bool,
	change func(*trust.AllowedSigners) (bool, error),
) error {
	s, err := l.read(ctx)
	if err = cmp.Or(err, s.newer()); err != nil {
		return err
	}
	list := &trust.AllowedSigners{}
	if p := l.docs.Trust; by.Key() != p.RosterKey && !p.Ring.IsOwn(by.Key()) {
		isUnknown := func(d *listDocument) bool { return d.signed.State == trust.Unknown }
		if i := slices.IndexFunc(s.ignored(), isUnknown); i >= 0 && !replace {
			return fail.Refused(fmt.Errorf(
				"the newest list of allowed signers is signed by an unknown operator, %s", s.ignored()[i].signed.Key),
				"add that key to trust.operators in the configuration if it belongs to a colleague; "+
					"--replace-list starts from the newest list that you trust")
		}
		list = cmp.Or(s.newest(byOperator), &listDocument{signers: list}).signers
	}
	isOwn := func(d *listDocument) bool {
		return d.signers != nil && d.signed.Key == by.Key() && d.signed.State != trust.Forged
	}
	if i := slices.IndexFunc(s.undecided(), isOwn); i >= 0 && len(list.Signers) == 0 {
		list = s.undecided()[i].signers // it counts once its key is pinned
	}
	// With all that are verified, a host need remember only the newest list.
	for _, revoked := range s.revocations().Signers {
		list.Revoke(trust.Pin{Host: revoked.Host, Key: revoked.Key}, revoked.Revoked)
	}
	if changed, err := change(list); err != nil || !changed {
		return err
	}
	return l.writeList(ctx, s, list, by)
}

// Dismiss rejects the unverified revocations that Apply has found, on all machines that accept the key.
func (l signersLists) Dismiss(ctx context.Context, by *trust.Signer) error {
	if main := l.ofRoster(); main.docs != l.docs {
		if err := main.Dismiss(ctx, by); err != nil {
			return err
		}
	}
	s, err := l.read(ctx)
	if err != nil || len(s.unverified()) == 0 {
		return err
	}
	shown := l.docs.Trust.Unverified()
	if l.applyRevocations(ctx, s, true); !slices.Equal(shown, l.docs.Trust.Unverified()) {
		return fail.Refused(errors.New("the revocations have changed meanwhile"), "run the same command again")
	}
	d := decision{Flood: s.flood()}
	for _, list := range s.undecided() {
		if len(list.claims()) > 0 {
			d.Dismissed = append(d.Dismissed, list.sum)
		}
	}
	return l.writeDecision(ctx, s, d, by)
}

// SignAgain lets a new join code sign the revocations and the decisions that this machine has verified.
func (l signersLists) SignAgain(ctx context.Context, code *trust.Signer) error {
	s, err := l.read(ctx)
	if err != nil {
		return err
	}
	if d := s.decided(); len(d.Earlier)+len(d.Dismissed) > 0 {
		err = l.writeDecision(ctx, s, d, code)
	}
	if list := s.revocations(); err == nil && len(list.Signers) > 0 {
		err = l.writeList(ctx, s, list, code)
	}
	return err
}

// nextSerial returns the number of a new document. It is the highest, so that every machine finds it first.
func (s *storedLists) nextSerial() int {
	last := slices.Max(append([]int{0}, s.serials...))
	for _, d := range s.lists { // a remembered one may be gone from the store
		last = max(last, d.serial)
	}
	next := min(last+1, signersMax)
	for i := len(s.serials) - 1; i >= 0 && s.serials[i] == next; i-- { // an attacker has used the highest
		next--
	}
	i, _ := slices.BinarySearch(s.serials, next)
	s.serials = slices.Insert(s.serials, i, next)
	return next
}

func (l signersLists) writeList(ctx context.Context, s *storedLists, list *trust.AllowedSigners,
	by *trust.Signer,
) error {
	list.Serial, list.Issued = s.nextSerial(), time.Now().UTC().Truncate(time.Second)
	if err := list.Validate(); err != nil {
		return err
	}
	doc, err := object.Seal("signers", signersFormat, list)
	if err == nil {
		doc, err = l.write(ctx, list.Serial, doc, by)
	}
	if err == nil {
		l.remember(l.open(ctx, doc).by, doc)
	}
	return err
}

func (l signersLists) writeDecision(ctx context.Context, s *storedLists, d decision, by *trust.Signer) error {
	d.Serial = s.nextSerial()
	doc, err := object.Seal("signers", decisionFormat, d)
	if err == nil {
		_, err = l.write(ctx, d.Serial, doc, by)
	}
	return err
}

// write returns the signed document.
func (l signersLists) write(ctx context.Context, serial int, doc []byte, by *trust.Signer) ([]byte, error) {
	key := signersKey(serial)
	doc, err := l.docs.Sign(key, doc, by)
	if err == nil {
		_, err = l.docs.Write(ctx, key, doc, store.PutOptions{IfAbsent: true})
	}
	if errors.Is(err, store.Exists) {
		return nil, fail.Hint(fmt.Errorf("store %s: another operator changed the list at the same time", key),
			"run the same command again")
	}
	if err != nil {
		return nil, fmt.Errorf("store %s: %w", key, err)
	}
	return doc, nil
}
