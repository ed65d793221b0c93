package setup

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// ErrSetUpMeanwhile means that another master has stored the first roster while this one was set up. This
// master's daemon already runs.
var ErrSetUpMeanwhile = errors.New("another master has finished its setup first")

// An Enrollment puts one machine on the roster of a repository. Lead or Join decides what must change, and
// only Publish writes to the store.
type Enrollment struct {
	Host string
	// Before is the daemon's configuration when setup began. After an unfinished run, Lead sets its roster
	// key back to the one that still applies.
	Before *config.Config

	// Roster has the settings that apply, and the masters that are known so far.
	Roster coord.Roster
	// RosterKey is the one to configure; "" if the configured one stays.
	RosterKey string

	code  *JoinCode // set until a change of the roster is published
	joins bool
	// joinCommand is set while this master expects to be the first one.
	joinCommand hint.Text
}

// LeadOptions are the choices of a master that has no join code.
type LeadOptions struct {
	// NewCode replaces the roster even if it is unchanged, damaged or another code's.
	NewCode bool
	// PendingKey is [Service.RosterKey].
	PendingKey string
	// JoinCommand is advised if another master has come first.
	JoinCommand hint.Text
	// Settings can ask a person, so it is called only once this master may replace the roster.
	Settings func(context.Context) (coord.RosterSettings, error)
}

// Lead lets this master choose the shared settings. No master keeps the code, so any change needs a new one.
// r is nil if the directory of the store does not exist yet.
func (e *Enrollment) Lead(ctx context.Context, r *repo.Repo, o LeadOptions) error {
	stored, resumed, err := e.readOwnRoster(ctx, r, o.PendingKey)
	foreign, unusable := errors.Is(err, coord.ErrForeignRoster), errors.Is(err, coord.ErrUnusableRoster)
	switch {
	case errors.Is(err, coord.ErrNoRoster) && !o.NewCode:
		e.joinCommand = o.JoinCommand
	case err == nil, errors.Is(err, coord.ErrNoRoster), (foreign || unusable) && o.NewCode:
	case unusable:
		return fail.Refused(err, "find out who wrote it; to replace it, repeat this command with --new-code")
	case foreign:
		return refuseSecond(r, o.JoinCommand)
	default:
		return err
	}
	if e.Roster.Settings, err = o.Settings(ctx); err != nil {
		return err
	}
	if stored != nil && stored.Settings.Equal(e.Roster.Settings) && isListed(e.Before, stored) &&
		!o.NewCode && !resumed {
		return nil
	}
	if r != nil { // the masters of the old code stay trusted
		if e.Roster.Hosts, err = e.knownMasters(ctx, r); err != nil {
			return err
		}
	}
	code := NewJoinCode()
	e.code, e.RosterKey = &code, code.Signer().Key().String()
	return nil
}

func refuseSecond(r *repo.Repo, joinCommand hint.Text) error {
	return fail.Refused(
		fmt.Errorf("%s is already set up, with a join code that this master has not used", r.Store()),
		hint.F("to join: %s; if the code is lost, add --new-code instead", joinCommand))
}

// readOwnRoster returns the roster that this master has used. An unfinished run may have configured a new
// code without storing its roster: then the key before it applies again, and resumed is true.
func (e *Enrollment) readOwnRoster(ctx context.Context, r *repo.Repo, pendingKey string) (
	stored *coord.Roster, resumed bool, err error,
) {
	if r == nil {
		return nil, false, coord.ErrNoRoster
	}
	key, _ := trust.ParseKey(e.Before.Trust.RosterKey)
	stored, err = coord.ReadRoster(ctx, r.Documents(), key)
	if err == nil || pendingKey == "" {
		return stored, false, err
	}
	e.Before.Trust.RosterKey = pendingKey // the roster that this master remembers has that key too
	key, _ = trust.ParseKey(pendingKey)
	stored, err = coord.ReadRoster(ctx, r.Documents(), key)
	return stored, err == nil, err
}

func (e *Enrollment) knownMasters(ctx context.Context, r *repo.Repo) ([]trust.Pin, error) {
	policy, err := e.Before.TrustPolicy()
	if err != nil {
		return nil, err
	}
	return coord.RosterHosts(ctx, r.Trusting(policy).Documents())
}

// Join takes the settings from the roster that the code has signed.
func (e *Enrollment) Join(ctx context.Context, r *repo.Repo, code JoinCode) error {
	key := code.Signer().Key()
	stored, err := coord.ReadRoster(ctx, r.Documents(), key)
	switch {
	case errors.Is(err, coord.ErrNoRoster):
		return fail.Hint(err, "compare --store and --cluster with the command that the first master printed")
	case errors.Is(err, coord.ErrUnusableRoster):
		return fail.Refused(err,
			hint.F("replace it, on a master that is set up: {steward setup --new-code}").Elsewhere())
	case errors.Is(err, coord.ErrForeignRoster):
		return fail.Refused(err,
			hint.F("use the newest code; for a new one, run on the first master: {steward setup --new-code}").Elsewhere())
	case err != nil:
		return err
	}
	e.Roster, e.RosterKey, e.joins = *stored, key.String(), true
	if !isListed(e.Before, stored) {
		e.code = &code
	}
	return nil
}

// Stay reads the roster that a janitor has joined, which needs no code.
func (e *Enrollment) Stay(ctx context.Context, r *repo.Repo) error {
	stored, _, err := e.readOwnRoster(ctx, r, "")
	if errors.Is(err, coord.ErrForeignRoster) {
		return fail.Refused(err, hint.F("join again, with the newest code: {steward setup --join --janitor --pin}"))
	}
	if err == nil {
		e.Roster = *stored
	}
	return err
}

// ChangesRoster reports whether Publish has something to write.
func (e *Enrollment) ChangesRoster() bool { return e.code != nil }

// ReplacesCode reports whether the masters of an earlier code will have to join again.
func (e *Enrollment) ReplacesCode() bool { return e.code != nil && !e.joins && len(e.Roster.Hosts) > 0 }

// Pins returns trust.hosts with the masters of the roster added.
func (e *Enrollment) Pins(ctx context.Context, r *repo.Repo) ([]string, error) {
	if e.ChangesRoster() {
		return nil, fail.New(fail.Usage, errors.New("--pin needs a roster with this master's key and settings"),
			"run setup without --pin first, and let the other masters join")
	}
	masters, err := e.knownMasters(ctx, r)
	return e.pinned(masters), err
}

// PinsOfOthers is Pins after Join or Stay. It leaves this machine out, whose key may not exist yet, and
// which trusts itself.
func (e *Enrollment) PinsOfOthers() []string {
	isOwn := func(p trust.Pin) bool { return p.Host == e.Host }
	return e.pinned(slices.DeleteFunc(slices.Clone(e.Roster.Hosts), isOwn))
}

func (e *Enrollment) pinned(masters []trust.Pin) []string {
	pins := slices.Clone(e.Before.Trust.Hosts)
	for _, pin := range masters {
		if !slices.Contains(pins, pin.String()) {
			pins = append(pins, pin.String())
		}
	}
	return pins
}

// Publish lists the signing key of r in the roster, if that changes. It returns the join code if it is new.
func (e *Enrollment) Publish(ctx context.Context, r *repo.Repo) (newCode string, err error) {
	if e.code == nil {
		return "", nil
	}
	signer, err := r.Trust().Signer()
	if err != nil {
		return "", err
	}
	own := trust.Pin{Host: e.Host, Key: signer.Key()}
	if e.joins {
		err = coord.JoinRoster(ctx, r.Documents(), e.code.Signer(), own)
	} else {
		e.Roster.Add(own)
		newCode, err = e.code.Reveal(), e.storeRoster(ctx, r)
	}
	if err != nil {
		return "", err
	}
	e.code = nil
	return newCode, nil
}

// keepRevocations signs those of the earlier code with the new one. They would become unverified.
func (e *Enrollment) keepRevocations(ctx context.Context, r *repo.Repo) error {
	if !e.ReplacesCode() {
		return nil
	}
	before, err := e.Before.TrustPolicy()
	if err != nil {
		return err
	}
	return repo.Judging(r, before).Signers().SignAgain(ctx, e.code.Signer())
}

func (e *Enrollment) storeRoster(ctx context.Context, r *repo.Repo) error {
	if e.joinCommand.IsZero() {
		return coord.ReplaceRoster(ctx, r.Documents(), e.code.Signer(), &e.Roster)
	}
	err := coord.CreateRoster(ctx, r.Documents(), e.code.Signer(), &e.Roster)
	if errors.Is(err, coord.ErrForeignRoster) { // another master was set up during the first backup
		return fmt.Errorf("%w: %w", ErrSetUpMeanwhile, refuseSecond(r, e.joinCommand))
	}
	return err
}

// MustJoin reports whether a repository has a roster without this machine's signing key.
func MustJoin(ctx context.Context, cfg *config.Config, r *repo.Repo) bool {
	stored, err := coord.ReadRoster(ctx, r.Documents(), r.Trust().RosterKey)
	if err != nil {
		return !errors.Is(err, coord.ErrNoRoster)
	}
	return !isListed(cfg, stored)
}

func isListed(cfg *config.Config, r *coord.Roster) bool {
	own, err := trust.LoadSigner(cfg.Trust.KeyFile)
	return err == nil && r.Has(own.Key())
}

// A JoinCode lets masters join a repository. A person carries it; no machine stores it.
type JoinCode struct{ symbols string }

// NewJoinCode returns a random code.
func NewJoinCode() JoinCode { return JoinCode{input.NewCode()} }

// ParseJoinCode reads a code as people type it.
func ParseJoinCode(text string) (JoinCode, error) {
	symbols, err := input.ParseCode("join code", text)
	return JoinCode{symbols}, fail.New(fail.Usage, err,
		"compare it with the code that `steward setup` printed on the first master")
}

// Reveal returns the code in groups, for a person.
func (c JoinCode) Reveal() string { return input.GroupCode(c.symbols) }

// String hides the code from logs and error messages.
func (JoinCode) String() string { return "(join code)" }

// Signer returns the key that signs the roster. A code has 100 random bits, so the public key does not reveal
// it.
func (c JoinCode) Signer() *trust.Signer {
	seed := sha256.Sum256([]byte("etcd-steward join code\n" + c.Reveal()))
	return trust.NewSigner(ed25519.NewKeyFromSeed(seed[:]))
}

// Hosts are the keys of a roster, by what they are for.
type Hosts struct {
	Masters, Janitors []trust.Pin
	// Earlier are those of machines whose name has joined again with another key.
	Earlier []trust.Pin
}

// SortHosts tells janitors from masters by their daemons' reports, since a roster has no roles. A host
// without a report counts as a master.
func SortHosts(ctx context.Context, r *repo.Repo, roster []trust.Pin) (h Hosts) {
	reports, _, _ := r.Marks().Findings(ctx) // they only choose a label
	for i, pin := range roster {
		isNamesake := func(p trust.Pin) bool { return p.Host == pin.Host }
		isJanitor := func(d coord.DaemonFindings) bool { return d.Host == pin.Host && d.BackupMaxAge == 0 }
		switch {
		case slices.ContainsFunc(roster[i+1:], isNamesake):
			h.Earlier = append(h.Earlier, pin)
		case slices.ContainsFunc(reports, isJanitor):
			h.Janitors = append(h.Janitors, pin)
		default:
			h.Masters = append(h.Masters, pin)
		}
	}
	return h
}

// HasMasters reports whether setup or a daemon has ever used a repository.
func HasMasters(ctx context.Context, r *repo.Repo) (bool, error) {
	if _, err := coord.ReadRoster(ctx, r.Documents(), trust.Key{}); !errors.Is(err, coord.ErrNoRoster) {
		return true, nil // also in doubt
	}
	daemons, err := r.Marks().Daemons(ctx)
	reports, unusable, unread := r.Marks().Findings(ctx)
	return len(daemons)+len(reports)+len(unusable) > 0, errors.Join(err, unread)
}
