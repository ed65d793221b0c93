package store

import (
	"context"
	"errors"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// dialect is what successful writes have shown about a store's conditions. A refusal alone proves nothing:
// it may have had another cause.
type dialect struct {
	swaps     atomic.Bool // it has accepted an If-Match
	bareETags atomic.Bool // only without quotes, like Ceph
	// It rejects If-None-Match, If-Match, or conditions for uploads in parts.
	noCreate, noSwap, noParts atomic.Bool
	// doubted is set by a refusal alone. It decides only for a source that cannot be sent twice.
	doubted atomic.Bool
	// It has accepted a part, and that had an MD5 instead of a SHA-256.
	takesParts, md5Parts atomic.Bool
}

// conditionForm is how a Put states its condition.
type conditionForm int

const (
	standardForm conditionForm = iota
	bareForm                   // If-Match without quotes
	omittedForm                // no header: checkCondition stands in
)

var aboutConditions = regexp.MustCompile(`(?i)NotImplemented|If-(None-)?Match|conditional`)

func (p *put) isConditional() bool { return p.opts.IfAbsent || p.opts.IfMatch != "" }

// isStream reports whether a refused attempt uses up the source.
func (p *put) isStream() bool {
	_, seeks := p.body.src.Reader.(io.Seeker)
	return !seeks && !p.inParts
}

// rejection returns where it is noted that the store rejects conditions like this Put's.
func (p *put) rejection() *atomic.Bool {
	switch {
	case p.inParts:
		return &p.s.dialect.noParts
	case p.opts.IfAbsent:
		return &p.s.dialect.noCreate
	}
	return &p.s.dialect.noSwap
}

// chooseForm begins with the form that the store has accepted before.
func (p *put) chooseForm(ctx context.Context) error {
	p.form = standardForm
	switch {
	case !p.isConditional():
		return nil
	case p.rejection().Load(), p.isStream() && p.s.dialect.doubted.Load():
		p.form = omittedForm
		return p.checkCondition(ctx)
	case p.s.dialect.bareETags.Load():
		p.form = bareForm
	}
	// Ceph ignores the condition of an upload in parts. If the check fails, the header still applies.
	if p.inParts && !p.probing {
		if err := p.checkCondition(ctx); errors.Is(err, Exists) || errors.Is(err, Changed) {
			return err
		}
	}
	return nil
}

func (p *put) conditions() (ifNoneMatch, ifMatch *string) {
	switch {
	case !p.isConditional(), p.form == omittedForm:
		return nil, nil
	case p.opts.IfAbsent:
		return aws.String("*"), nil
	case p.form == bareForm:
		return nil, aws.String(strings.Trim(p.opts.IfMatch, `"`))
	}
	return nil, &p.opts.IfMatch
}

// changeForm reports whether the store has refused the form of the condition, and another one can be tried.
func (p *put) changeForm(ctx context.Context, f failure) (bool, error) {
	if !p.isConditional() || p.form == omittedForm {
		return false, nil
	}
	if status := httpStatus(f.err); status == http.StatusNotImplemented && f.kind == Unsupported ||
		status == http.StatusBadRequest && aboutConditions.MatchString(f.err.Error()) {
		p.s.dialect.doubted.Store(true)
		if !p.body.canRewind() {
			return false, f.error(ctx, "put", p.key, 1)
		}
		p.form = omittedForm
		return true, p.checkCondition(ctx)
	}
	// Another Put may have learnt the bare form while this one was on its way.
	d := &p.s.dialect
	if f.kind != Changed || p.opts.IfAbsent || !p.body.canRewind() ||
		d.swaps.Load() && d.bareETags.Load() == (p.form == bareForm) {
		return false, nil //nolint:nilerr // the caller reports the failure
	}
	if there, _, _ := p.s.head(ctx, p.key); there.ETag != p.opts.IfMatch {
		return false, nil
	}
	switch {
	case p.form == standardForm:
		p.form = bareForm
		return true, nil
	case d.swaps.Load():
		return false, nil
	}
	p.form = omittedForm // in a bucket with versions, Ceph refuses the object's own ETag in either form
	return true, p.checkCondition(ctx)
}

// rememberForm notes the form with which a write has succeeded.
func (p *put) rememberForm() {
	switch {
	case p.isStream(): // its form was a guess
	case p.form == omittedForm:
		p.rejection().Store(true)
	case p.opts.IfMatch != "" && !p.inParts:
		p.s.dialect.bareETags.Store(p.form == bareForm)
		p.s.dialect.swaps.Store(true)
	}
}

// checkCondition looks at the object before it is written. Two writers at the same moment may both pass.
func (p *put) checkCondition(ctx context.Context) error {
	var there Info
	var err error
	switch {
	case p.probing:
		return &Error{Op: "put", Key: p.key, Kind: Unsupported, Err: errors.New("conditions are rejected")}
	case p.opts.IfAbsent: // one request, also for a role that cannot read
		there, err = listed(ctx, p.s, p.key, nil)
	default:
		there, _, err = p.s.head(ctx, p.key)
	}
	switch {
	case err != nil && !errors.Is(err, NotFound):
		return err
	case p.opts.IfAbsent && there.Key != "", !p.opts.IfAbsent && there.ETag != p.opts.IfMatch:
		return p.lost(errors.New("seen before the write"))
	}
	return nil
}

// CheckAbsent returns Exists if a bucket has an object, for an exclusive create that often meets one: some
// servers ignore IfAbsent. Other failures are left to the Put.
func CheckAbsent(ctx context.Context, st Store, key string) error {
	if !AbilitiesOf(st).MayIgnoreConditions || ctx.Value(probingKey{}) != nil {
		return nil
	}
	if _, err := st.Head(ctx, key); err == nil {
		return &Error{Op: "put", Key: key, Kind: Exists}
	}
	return nil
}
