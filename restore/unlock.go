package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

const identityHint = hint.PassIdentity

// headMax is how much of an object is read to find out whether an identity fits. It is enough for an age
// header with 40 post-quantum recipients, or 600 others; a longer one is checked when the object is fetched.
const headMax = 64 << 10

// tryIdentities decrypts the header of an encrypted object, so that a wrong identity is found while etcd may
// still run.
func (p *Plan) tryIdentities(ctx context.Context, m *object.Manifest) error {
	o := p.options
	if !m.Object.Encrypted() {
		return nil
	}
	if len(o.Identities) == 0 {
		return fail.Hint(fail.Missing{needIdentity(m)}, identityHint)
	}
	head, err := readHead(ctx, o.Repo, m)
	if err != nil {
		return fmt.Errorf("read the head of backup %s: %w", m.ID, err)
	}
	unread := bytes.NewReader(head)
	_, err = age.Decrypt(unread, o.Identities...)
	var noMatch *age.NoIdentityMatchError
	matched := !errors.As(err, &noMatch)
	switch {
	case err == nil:
		return nil
	case !matched && !envelope.HoldsRecipient(m.Object.Recipients, o.Identities):
		return fail.Hint(fmt.Errorf("backup %s is encrypted to %s: %w: none of the identities given matches",
			m.ID, strings.Join(m.Object.Recipients, ", "), envelope.ErrNoIdentity),
			hint.F("pass the secret key of one of these public keys: --identity FILE ({age-keygen -y FILE} shows its public key)"))
	case matched && unread.Len() == 0 && len(head) == headMax && bytes.HasPrefix(head, []byte("age-")):
		// the header is longer than the head
		return nil
	}
	return fmt.Errorf("backup %s: %w: age header: %w", m.ID, envelope.ErrDamaged, err)
}

// trySegments decrypts the headers of the first and the last segment, for the same reason. Before that it
// reads those that overlap: it replaces a damaged one, and finds a contradiction before anything is changed.
func (p *Plan) trySegments(ctx context.Context, l *point.Located) error {
	const otherKey = "the change log is encrypted to another public key than the snapshot: pass both " +
		"secret keys with --identity, or restore the snapshot alone with --id"
	if len(l.Segments) == 0 {
		return nil
	}
	var noMatch *age.NoIdentityMatchError
	for _, s := range l.Segments {
		if s.Encrypted && len(p.options.Identities) == 0 {
			return fail.Hint(fmt.Errorf("segment %s is encrypted, and no identity was given",
				s.Key), identityHint)
		}
	}
	if err := l.Settle(ctx); errors.As(err, &noMatch) {
		return fail.Hint(err, otherKey)
	} else if err != nil {
		return err
	}
	for _, s := range []object.Segment{l.Segments[0], l.Segments[len(l.Segments)-1]} {
		seg, err := changelog.OpenSegment(ctx, p.options.Repo, s, p.options.Identities)
		if errors.As(err, &noMatch) {
			return fail.Hint(err, otherKey)
		}
		if err != nil {
			return reportDamage(ctx, err, logHint)
		}
		if err := seg.Close(); err != nil {
			return fmt.Errorf("close segment %s: %w", s.Key, err)
		}
	}
	return nil
}

// logHint is for a damaged change log.
var logHint = hint.F("restore a revision below the damage (--to-revision), or a snapshot alone (--id); see `{steward backup list}`")

func readHead(ctx context.Context, r *repo.Repo, m *object.Manifest) (head []byte, err error) {
	length := min(m.Object.Size, headMax)
	body, err := r.Data(ctx, m, 0, length)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, body.Close()) }()
	return io.ReadAll(io.LimitReader(body, length))
}
