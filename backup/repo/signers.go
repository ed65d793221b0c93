package repo

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/roster"
	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// signers/<serial>.json are the lists of allowed signers. They are signed with an operator's key. Against
// deletion, each host also remembers the newest one.
const (
	signersPrefix = "signers/"
	signersFormat = 1
	// signersTries bounds how many of the newest, and how many of the oldest lists are read.
	signersTries = 256
	signersMax   = 1 << 40 // cannot overflow
)

func signersKey(serial int) string { return fmt.Sprintf("%s%08d.json", signersPrefix, serial) }

func parseSignersKey(key string) (int, error) {
	serial, err := object.ParseDocumentKey(key, signersPrefix, strconv.Atoi, signersKey)
	if err == nil && (serial < 1 || serial > signersMax) {
		err = fmt.Errorf("object %q: invalid serial", key)
	}
	return serial, err
}

// signersLists are the lists of allowed signers in a repository.
type signersLists struct {
	docs  *sealed.Documents
	whole store.Store
}

// rosterDocuments returns the repository that has the masters' roster.
func (l signersLists) rosterDocuments() *sealed.Documents {
	p := l.docs.Trust
	if p == nil || p.RosterCluster == "" || p.RosterCluster == l.docs.Cluster {
		return l.docs
	}
	return &sealed.Documents{
		Store: scoped{st: l.whole, prefix: p.RosterCluster + "/"}, Cluster: p.RosterCluster, Trust: p,
	}
}

// stored is the result of findNewest.
type stored struct {
	list    *trust.AllowedSigners // the newest one that a pinned operator has signed, or nil
	doc     []byte                // its document
	serials []int                 // of all lists, sorted
	ignored []string              // why newer ones do not count
	// unknown is the key of the operator who signed a newer list, if that key is not pinned.
	unknown trust.Key
}

// Apply pins the keys of the roster and of the newest list of allowed signers, if the configuration has keys
// for them. The warning is why there is no list, or why an older or a remembered one applies.
func (l signersLists) Apply(ctx context.Context) (warning string, err error) {
	hosts, failed := roster.Hosts(ctx, l.rosterDocuments())
	for _, pin := range hosts {
		// A master that is missing from the roster may have the best backup, so it is refused, not ignored.
		l.docs.Trust.Ring.AddRoster(pin)
	}
	warning, err = l.applyNewest(ctx)
	return warning, cmp.Or(failed, err)
}

func (l signersLists) applyNewest(ctx context.Context) (warning string, err error) {
	if l.docs.Trust == nil || !l.docs.Trust.Ring.Knows(trust.Operator) {
		return "", nil
	}
	ring := l.docs.Trust.Ring
	s, err := l.findNewest(ctx)
	remembered := l.readRemembered(ctx)
	if err != nil { // the store may be unreachable
		if remembered != nil {
			remembered.Apply(ring)
		}
		return "", err
	}
	if remembered != nil && (s.list == nil || remembered.Serial > s.list.Serial) {
		remembered.Apply(ring)
		return fmt.Sprintf(
			"list %d of allowed signers is missing from the store; this machine has seen it and "+
				"still applies it", remembered.Serial), nil
	}
	if len(s.ignored) > 0 {
		warning = fmt.Sprintf("lists of allowed signers ignored: %d, such as %s", len(s.ignored),
			s.ignored[0])
	}
	if s.list == nil {
		return warning, nil
	}
	s.list.Apply(ring)
	l.remember(s.doc)
	return warning, nil
}

// Change stores a changed copy of the newest list of allowed signers, signed with an operator's key, unless
// change returns false. It refuses to replace the list of an operator whose key is not pinned here, unless
// replace is true: the hosts in that list would no longer be trusted.
func (l signersLists) Change(ctx context.Context, operator *trust.Signer, replace bool,
	change func(*trust.AllowedSigners) (bool, error),
) error {
	s, err := l.findNewest(ctx)
	if err != nil {
		return err
	}
	if s.unknown != (trust.Key{}) && !replace {
		return fail.Refused(fmt.Errorf(
			"the newest list of allowed signers is signed by an unknown operator, %s", s.unknown),
			"add that key to trust.operators in the configuration if it belongs to a colleague; "+
				"--replace-list starts from the newest list that you trust")
	}
	list := s.list
	if remembered := l.readRemembered(ctx); remembered != nil &&
		(list == nil || remembered.Serial > list.Serial) {
		list = remembered
	}
	if list == nil {
		list = &trust.AllowedSigners{}
	}
	if changed, err := change(list); err != nil || !changed {
		return err
	}
	list.Serial = nextSerial(list.Serial, s.serials)
	list.Issued = time.Now().UTC().Truncate(time.Second)
	return l.writeList(ctx, list, operator)
}

// nextSerial returns the number of a new list. It is the highest, so that every machine finds the list first.
func nextSerial(after int, taken []int) int {
	if n := len(taken); n > 0 {
		after = max(after, taken[n-1])
	}
	next := min(after+1, signersMax)
	for slices.Contains(taken, next) { // an attacker has used the highest numbers
		next--
	}
	return next
}

// candidates returns the numbers of the lists to read, the newest first. If an attacker stores many lists,
// the newest one that counts is among the oldest.
func candidates(serials []int) []int {
	out := slices.Clone(serials)
	slices.Reverse(out)
	if len(out) > 2*signersTries {
		out = slices.Delete(out, signersTries, len(out)-signersTries)
	}
	return out
}

// findNewest finds the newest list that counts.
func (l signersLists) findNewest(ctx context.Context) (s stored, err error) {
	listed, err := sealed.List(ctx, l.docs, signersPrefix, parseSignersKey)
	if err != nil {
		return s, err
	}
	for _, list := range listed {
		s.serials = append(s.serials, list.ID)
	}
	slices.Sort(s.serials)
	for _, serial := range candidates(s.serials) {
		key := signersKey(serial)
		doc, err := l.docs.Read(ctx, key)
		if errors.Is(err, store.NotFound) {
			continue
		}
		if err != nil && !sealed.Unusable(err) {
			return s, fmt.Errorf("read %s: %w", key, err)
		}
		if errors.Is(err, store.Unreadable) {
			s.ignored = append(s.ignored, err.Error())
			continue
		}
		list, verdict, err := l.checkList(ctx, doc)
		if err == nil && list.Serial != serial {
			err = fmt.Errorf("%w: it is list %d", sealed.ErrDamaged, list.Serial)
		}
		if err == nil {
			s.list, s.doc = list, doc
			break
		}
		s.ignored = append(s.ignored, fmt.Sprintf("%s: %v", key, err))
		if verdict.State == trust.Unknown && s.unknown == (trust.Key{}) {
			s.unknown = verdict.Key
		}
	}
	return s, nil
}

// checkList opens a list of allowed signers, and checks its seal and its signature, which covers its key.
func (l signersLists) checkList(ctx context.Context, doc []byte) (*trust.AllowedSigners, trust.Verdict,
	error,
) {
	list := &trust.AllowedSigners{}
	err := sealed.Unseal("signers", signersFormat, doc, list)
	if err == nil {
		err = list.Validate()
	}
	if err != nil {
		return nil, trust.Verdict{}, err
	}
	v, _ := l.docs.Judge(ctx, trust.Operator, signersKey(list.Serial), doc, time.Time{})
	if v.State != trust.Trusted {
		return nil, v, fmt.Errorf("not signed by a pinned operator (%s)", v)
	}
	return list, v, nil
}

func (l signersLists) writeList(ctx context.Context, list *trust.AllowedSigners,
	operator *trust.Signer,
) error {
	if err := list.Validate(); err != nil {
		return err
	}
	key := signersKey(list.Serial)
	doc, err := sealed.Seal("signers", signersFormat, list)
	if err == nil {
		doc, err = l.docs.Sign(key, doc, operator)
	}
	if err != nil {
		return err
	}
	_, err = l.docs.Write(ctx, key, doc, store.PutOptions{IfAbsent: true})
	if errors.Is(err, store.Exists) {
		return fail.Hint(fmt.Errorf("store %s: another operator changed the list at the same time", key),
			"run the same command again")
	}
	if err != nil {
		return fmt.Errorf("store %s: %w", key, err)
	}
	l.remember(doc)
	return nil
}

// remember keeps the newest list on this host. If that fails, the store alone decides.
func (l signersLists) remember(doc []byte) {
	if path := l.rememberedFile(); path != "" {
		_ = atomicfile.Write(path, doc, 0o600)
	}
}

// rememberedFile returns where this host remembers the newest list of this repository; "" if nowhere.
func (l signersLists) rememberedFile() string {
	if l.docs.Trust == nil || l.docs.Trust.StateDir == "" {
		return ""
	}
	repository := l.docs.Store.String()
	if first := l.docs.Trust.FirstStore; first != "" {
		repository = first + "/" + filepath.Base(repository)
	}
	sum := sha256.Sum256([]byte(repository))
	return filepath.Join(l.docs.Trust.StateDir, fmt.Sprintf("allowed-signers-%x.json", sum[:8]))
}

// readRemembered returns the newest list that this host has seen; nil if there is none that counts.
func (l signersLists) readRemembered(ctx context.Context) *trust.AllowedSigners {
	path := l.rememberedFile()
	if path == "" {
		return nil
	}
	doc, err := rootdir.ReadFile(path, sealed.MaxDocument)
	if err != nil {
		return nil
	}
	list, _, _ := l.checkList(ctx, doc)
	return list
}
