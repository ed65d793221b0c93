package recovercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// A person is at this run's terminal. While they are asked, the other hosts' progress waits.
type person struct {
	*command.Call
	mu       sync.Mutex
	password string
}

type asker func(in io.Reader, out io.Writer, prompt string) (string, error)

func (p *person) ask(ctx context.Context, how asker, prompt string) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return session.Typed(ctx, p.Session, func() (string, error) { return how(p.Stdin, p.Stderr, prompt) })
}

// Show prints a line of a host, without any sequence that a terminal would obey.
func (p *person) Show(host, line string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	line = term.Clean(line)
	folded := term.Fold(line, term.Width(p.Stderr)-len(host+": "), hint.Plain(line).Whole()...)
	for part := range strings.SplitSeq(folded, "\n") {
		_, _ = fmt.Fprintln(p.Stderr, strings.TrimRight(host+": "+part, " "))
	}
}

// Ask passes a host's question on.
func (p *person) Ask(ctx context.Context, host, question string) (string, error) {
	if !p.Interactive() {
		return "", fmt.Errorf("nobody can answer %q", term.Clean(question))
	}
	return p.ask(ctx, term.Ask, host+": "+strings.TrimSpace(term.Clean(question)))
}

// Password asks once for all hosts, as they usually share it, and again for one that refuses it.
func (p *person) Password(ctx context.Context, host string, again bool) (_ string, err error) {
	switch {
	case !p.Interactive():
		return "", fail.New(fail.Usage, fmt.Errorf("sudo on %s needs a password", host),
			"use a terminal, log in as root, or allow steward in sudoers without a password")
	case p.password == "" || again:
		p.password, err = p.ask(ctx, term.AskSecret, "Password for sudo on "+host+" (input is hidden):")
	}
	return p.password, err
}

// asker returns nil for an action that is no decision of a person.
func (r *run) asker(a recovery.Action) func(context.Context, recovery.Choice) error {
	return map[recovery.Action]func(context.Context, recovery.Choice) error{
		recovery.AskSilent: r.askSilent, recovery.AskHistory: r.askHistory, recovery.AskPlan: r.askPlan,
		recovery.AskMap: r.askMap, recovery.AskReplaced: r.askReplaced, recovery.AskPackaged: r.askPackaged,
	}[a]
}

// askOne repeats a question until the answer is one of some words. An empty one aborts.
func (r *run) askOne(ctx context.Context, question string, words []string) (string, error) {
	for range session.CodeTries {
		text, err := r.person.ask(ctx, term.Ask, fmt.Sprintf("%s [%s]", question, strings.Join(words, "/")))
		i := slices.IndexFunc(words, func(w string) bool { return strings.EqualFold(w, text) })
		switch {
		case err != nil:
			return "", err
		case i >= 0:
			return words[i], nil
		case text == "":
			return "", fail.New(fail.Failed, errNoAnswer, "")
		}
	}
	return "", fail.New(fail.Failed, errNoAnswer, "")
}

// askSilent asks about each master, since they can have different fates.
func (r *run) askSilent(ctx context.Context, c recovery.Choice) error {
	err := r.show(c, true)
	if err != nil {
		return err
	}
	w := &r.wishes
	fates := map[string]*[]string{"intact": &w.Intact, "wiped": &w.Wiped, "gone": &w.Gone}
	for _, name := range c.Silent {
		fate, err := r.askOne(ctx, "What has become of "+term.Clean(name)+"?", []string{"intact", "wiped", "gone"})
		if err != nil {
			return err
		}
		*fates[fate] = append(*fates[fate], name)
	}
	return nil
}

func (r *run) askHistory(ctx context.Context, c recovery.Choice) error {
	err := r.show(c, true)
	if err != nil {
		return err
	}
	var words []string
	for _, h := range c.Histories {
		words = append(words, term.Clean(h.Use))
	}
	use, err := r.askOne(ctx, "Keep which history?", words)
	if err == nil && use == r.wishes.Use { // it has not settled the question before
		err = fail.New(fail.Failed, errNoAnswer, "")
	}
	r.wishes.Use = use
	return err
}

func (r *run) askPlan(ctx context.Context, c recovery.Choice) error {
	err := r.show(c, true)
	if err == nil {
		err = session.AskYes(ctx, r.Session, "Continue the plan, and discard those writes?")
	}
	r.wishes.Reconfirmed = true
	r.agreed = recovery.Continue.Weight()
	return withAdvice(err, r.Complete(c.Next))
}

func (r *run) askMap(ctx context.Context, c recovery.Choice) error {
	err := r.show(c, true)
	if err == nil {
		err = session.AskYes(ctx, r.Session, "Are the old masters lost for good, and is this map right?")
	}
	entries, gone := recovery.MapFlags(c.Moves)
	flag := []string{"--map", strings.Join(entries, ",")}
	// The plan must still show what an earlier restore point loses.
	r.hasProposedMap = r.wishes.Point == ""
	r.agreed, r.announced = recovery.Rewind.Weight(), c.Clears
	r.wishes.Mapped, r.wishes.MapSize = true, len(entries)
	r.wishes.Point = strings.TrimSpace(r.wishes.Point + " " + strings.Join(flag, " "))
	r.rewind.Map, r.rewind.Gone = slices.Concat(r.rewind.Map, entries), slices.Concat(r.rewind.Gone, gone)
	return withAdvice(err, r.Complete(hint.F("to change the map: {steward recover %s}", flag)))
}

func withAdvice(err error, advice hint.Text) error {
	if err == nil {
		return nil
	}
	return fail.New(fail.ExitCode(err), err, advice)
}

// mayAskLogin reports whether etcd wants a login, or has refused the one that the person has typed. A
// password is no decision, so --yes does not keep it from being asked for.
func (r *run) mayAskLogin(c recovery.Choice, facts []recovery.Master) bool {
	isRefused := func(m recovery.Master) bool { return m.Login != nil }
	isMistyped := r.logins > 0 && c.Action == recovery.Refuse && slices.ContainsFunc(facts, isRefused)
	return r.Interactive() && r.logins < session.CodeTries && (c.Action == recovery.AskLogin || isMistyped)
}

// askLogin gives the masters a login for the rest of this run.
func (r *run) askLogin(ctx context.Context, c recovery.Choice) error {
	r.logins++
	r.Note("%s", c.Found)
	user, err := r.person.ask(ctx, term.Ask, "etcd user with the role root [root]")
	if err != nil {
		return err
	}
	user = cmp.Or(user, "root")
	password, err := r.person.ask(ctx, term.AskSecret, "Password of "+term.Clean(user)+" (input is hidden):")
	if err == nil && password == "" {
		err = fail.New(fail.Failed, errNoAnswer, "")
	}
	r.secrets.reading.Login = user + ":" + password
	for _, m := range r.masters {
		m.lent.Login = r.secrets.reading.Login
	}
	return err
}
