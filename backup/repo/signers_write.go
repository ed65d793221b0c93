package repo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
)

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
