package repo

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// signers/<serial>.json are lists of allowed signers, and decisions. Both are versions of one kind, since
// released programs copy any version of that kind below signers/, and call every other kind damaged.
const (
	signersPrefix  = "signers/"
	signersFormat  = 1
	decisionFormat = 3
	// signersTries bounds how many of the newest, and how many of the oldest lists are read.
	signersTries = 256
	signersMax   = 1 << 40 // cannot overflow
	// listMax is more than the longest valid list. Every command reads the lists, and any writer can add one.
	listMax     = 512 << 10
	listReaders = 16
)

func signersKey(serial int) string { return fmt.Sprintf("%s%08d.json", signersPrefix, serial) }

func parseSignersKey(key string) (int, error) {
	serial, err := object.ParseDocumentKey(key, signersPrefix, strconv.Atoi, signersKey)
	if err == nil && (serial < 1 || serial > signersMax) {
		err = fmt.Errorf("object %q: invalid serial", key)
	}
	return serial, err
}

// A decision has what a list of allowed signers has no fields for.
type decision struct {
	Serial  int          `json:"serial"`
	Earlier []earlierSet `json:"earlier,omitempty"`
	// Dismissed has the listDocument.sum of the lists whose revocations a person has rejected. Flood is how
	// many unverified documents there were then, if that was more than are read.
	Dismissed []object.SHA256 `json:"dismissed,omitempty"`
	Flood     int             `json:"flood,omitempty"`
}

// An authority says for what a document below signers/ counts.
type authority int

const (
	byAnybody  authority = iota // for nothing
	byHost                      // for dismissals, where nobody else could make one
	byJoinCode                  // also for revocations
	byOperator                  // also for allowed signers
)

// A listDocument is a list, a decision, or neither if it cannot be read.
type listDocument struct {
	serial   int
	signers  *trust.AllowedSigners
	decision *decision
	signed   trust.Verdict
	by       authority
	problem  error // why it does not count
	// sum covers its name too, so that a dismissed document cannot be put in the place of another.
	sum          object.SHA256
	doc          []byte
	isRemembered bool
}

// storedLists are the remembered lists, and then the documents of the store, the newest first.
type storedLists struct {
	lists   []*listDocument
	serials []int // of all in the store, sorted
}

// read returns the remembered lists even with an error.
func (l signersLists) read(ctx context.Context) (*storedLists, error) {
	s := &storedLists{lists: l.readRemembered(ctx)}
	listed, err := object.ListNamed(ctx, l.docs, signersPrefix, parseSignersKey)
	if errors.Is(err, store.Denied) && !l.docs.Trust.Ring.Knows(trust.Operator) {
		err = nil // a role that cannot list restores nothing
	}
	slices.SortFunc(listed, func(a, b object.Named[int]) int { return cmp.Compare(a.ID, b.ID) })
	for _, n := range listed {
		s.serials = append(s.serials, n.ID)
	}
	// If an attacker stores many lists, the newest one that counts is among the oldest.
	if slices.Reverse(listed); len(listed) > 2*signersTries {
		listed = slices.Delete(listed, signersTries, len(listed)-signersTries)
	}
	found := make([]*listDocument, len(listed))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(listReaders)
	for i, n := range listed {
		g.Go(func() (err error) {
			found[i], err = l.readOne(gctx, n)
			return err
		})
	}
	if err = cmp.Or(err, g.Wait()); err == nil {
		s.lists = append(s.lists, slices.DeleteFunc(found, func(d *listDocument) bool { return d == nil })...)
	}
	return s, err
}

// readOne returns nil for a document that was removed since the listing.
func (l signersLists) readOne(ctx context.Context, n object.Named[int]) (*listDocument, error) {
	doc, err := []byte(nil), fmt.Errorf("%w: it has %d bytes", object.ErrDamaged, n.Size)
	if n.Size <= listMax {
		doc, err = l.docs.Read(ctx, n.Key)
	}
	switch {
	case errors.Is(err, store.NotFound):
		return nil, nil
	case object.ExceptRefusal(err) != nil && !object.Unusable(err):
		return nil, fmt.Errorf("read %s: %w", n.Key, err)
	}
	if newer := object.Newer(doc); newer != nil { // here, a host's signature is not enough
		signed, _ := l.docs.Judge(ctx, trust.Operator, n.Key, doc, time.Time{})
		if by := l.authorityOf(signed); by != byAnybody {
			refusal := object.Refusal(fmt.Errorf("%s: %w", n.Key, newer))
			return &listDocument{serial: n.ID, by: by, problem: refusal}, nil
		}
		err = newer
	}
	d := l.open(ctx, doc)
	if err == nil && d.serial != n.ID {
		err = cmp.Or(d.problem, fmt.Errorf("%w: it is list %d", object.ErrDamaged, d.serial))
	}
	if err != nil {
		d = &listDocument{serial: n.ID, problem: err}
	}
	d.sum = sha256.Sum256(fmt.Appendf(nil, "%s %d\n%s", n.Key, n.Size, doc))
	return d, nil
}

// open checks a document's seal and its signature, which covers its key.
func (l signersLists) open(ctx context.Context, doc []byte) *listDocument {
	d := &listDocument{signers: &trust.AllowedSigners{}}
	err := object.Unseal("signers", signersFormat, doc, d.signers)
	if d.serial = d.signers.Serial; errors.Is(err, object.ErrNewerFormat) {
		d.signers, d.decision = nil, &decision{}
		err = object.Unseal("signers", decisionFormat, doc, d.decision)
		d.serial = d.decision.Serial
	} else if err == nil {
		err = d.signers.Validate()
	}
	if err != nil {
		return &listDocument{problem: err}
	}
	key := signersKey(d.serial)
	d.signed, _ = l.docs.Judge(ctx, trust.Operator, key, doc, time.Time{})
	d.by = l.authorityOf(d.signed)
	if p := l.docs.Trust; d.by == byAnybody && d.decision != nil && !p.HasAuthority() {
		if v, _ := l.docs.Judge(ctx, trust.Host, key, doc, time.Time{}); p.Believes(v) {
			d.by = byHost
		}
	}
	if d.by == byAnybody {
		d.problem = fmt.Errorf("not signed by a pinned operator (%s)", d.signed)
	} else {
		d.doc = doc
	}
	return d
}

// newer returns the refusal of an authority's document of a newer version, or nil.
func (s *storedLists) newer() error {
	for _, d := range s.lists {
		if object.IsRefusal(d.problem) {
			return d.problem
		}
	}
	return nil
}

// newest returns an authority's list with the highest serial, from the store if it is there; or nil.
func (s *storedLists) newest(by authority) (newest *listDocument) {
	for _, d := range s.lists {
		if d.by == by && d.signers != nil && (newest == nil || d.serial >= newest.serial) {
			newest = d
		}
	}
	return newest
}

// revocations returns a list of all that are verified, which allows nobody.
func (s *storedLists) revocations() *trust.AllowedSigners {
	all := &trust.AllowedSigners{}
	for _, d := range s.lists {
		for _, u := range d.claims() {
			if d.by >= byJoinCode {
				all.Revoke(u.Pin, u.Since)
			}
		}
	}
	return all
}

// decided returns the sum of the decisions that count.
func (s *storedLists) decided() (all decision) {
	for _, d := range s.lists {
		if d.decision == nil || d.by == byAnybody {
			continue
		}
		all.Dismissed = append(all.Dismissed, d.decision.Dismissed...)
		all.Flood = max(all.Flood, d.decision.Flood)
		if d.by >= byJoinCode {
			all.Earlier = append(all.Earlier, d.decision.Earlier...)
		}
	}
	return all
}

// claims returns what a document revokes, if it is true.
func (d *listDocument) claims() (all []trust.Unverified) {
	key := signersKey(d.serial)
	if d.signers == nil && d.decision == nil && d.by == byAnybody {
		return []trust.Unverified{{List: key}}
	}
	for _, s := range cmp.Or(d.signers, &trust.AllowedSigners{}).Signers {
		if !s.Revoked.IsZero() {
			pin := trust.Pin{Host: s.Host, Key: s.Key}
			all = append(all, trust.Unverified{List: key, Pin: pin, Since: s.Revoked.UTC()})
		}
	}
	return all
}

// undecided returns the documents that neither count nor are dismissed.
func (s *storedLists) undecided() []*listDocument {
	dismissed := s.decided().Dismissed
	return slices.DeleteFunc(slices.Clone(s.lists),
		func(d *listDocument) bool { return d.by != byAnybody || slices.Contains(dismissed, d.sum) })
}

// ignored returns those of them that would replace the operator's list.
func (s *storedLists) ignored() []*listDocument {
	newest := cmp.Or(s.newest(byOperator), &listDocument{})
	return slices.DeleteFunc(s.undecided(),
		func(d *listDocument) bool { return d.serial < newest.serial || d.decision != nil })
}

// flood returns how many documents do not count if some of them were not read, and otherwise 0.
func (s *storedLists) flood() int {
	if len(s.serials) <= 2*signersTries {
		return 0
	}
	counting := slices.DeleteFunc(slices.Clone(s.lists),
		func(d *listDocument) bool { return d.by == byAnybody || d.isRemembered })
	return len(s.serials) - len(counting)
}

// unverifiedMax bounds the revocations that are told apart, so that junk hides none. Any further list counts
// as unread.
const unverifiedMax = 2*signersTries + 100

func (s *storedLists) unverified() (all []trust.Unverified) {
	verified := s.revocations()
	for _, d := range s.undecided() {
		for _, u := range d.claims() {
			if verified.Revokes(u.Pin.Key, u.Since) || slices.ContainsFunc(all, u.IsPartOf) {
				continue
			}
			if len(all) == unverifiedMax {
				return append(all, trust.Unverified{List: u.List})
			}
			all = append(all, u)
		}
	}
	if s.flood() > s.decided().Flood {
		all = append(all, trust.Unverified{List: signersKey(s.serials[signersTries])})
	}
	return all
}
