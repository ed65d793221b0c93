package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
)

// typedAnswers are what a person has typed about the store. Only the store can tell a typo in them.
type typedAnswers struct {
	flags []typedFlag // the store is the first
	keys  setup.Keys
}

// A typedFlag is a question whose answer is the value of a flag.
type typedFlag struct {
	flag   *string
	prompt string
}

// reachStore asks for the store and opens it. After a failure it asks again, and offers the earlier answers.
func (u *setupRun) reachStore(ctx context.Context) error {
	for try := 1; ; try++ {
		for _, step := range []func(context.Context) error{u.askStore, u.checkShare, u.findKeys} {
			if err := step(ctx); err != nil {
				return err
			}
		}
		problem := u.readRepository(ctx)
		if problem == nil || ctx.Err() != nil || try == command.CodeTries {
			return problem
		}
		isAsked, err := u.askAgain(ctx, problem)
		if !isAsked {
			return problem
		}
		if err != nil {
			return err
		}
	}
}

// askAgain repeats the questions whose answers can have caused a problem, and reports whether there are any.
func (u *setupRun) askAgain(ctx context.Context, problem error) (isAsked bool, err error) {
	flags := u.typed.flags
	if errors.Is(problem, store.BadCredentials) {
		flags = nil
	}
	isOfKeys := u.typed.keys.ID != "" && (errors.Is(problem, store.BadCredentials) || errors.Is(problem, store.Denied))
	if len(flags) == 0 && !isOfKeys {
		return false, nil
	}
	u.Note("%v", problem)
	if isOfKeys {
		u.Note("The server refuses these S3 keys. Is there a typo in them?")
	}
	kind := store.AbilitiesOfURL(u.Config.Store).Settings
	for _, q := range flags {
		if err := u.askValue(ctx, q.flag, keeping(q.prompt, *q.flag)); err != nil {
			return true, err
		}
		if store.AbilitiesOfURL(u.Config.Store).Settings != kind {
			return true, u.askOtherKind(ctx)
		}
	}
	if isOfKeys {
		err = u.askKeys(ctx)
	}
	return true, err
}

// askOtherKind follows a store of another kind, to which the other answers do not apply.
func (u *setupRun) askOtherKind(ctx context.Context) error {
	for _, q := range u.typed.flags[1:] {
		u.Withdraw(q.flag)
	}
	u.typed = typedAnswers{flags: u.typed.flags[:1]}
	u.answers.Keys = setup.Keys{}
	u.answers.StoreCA = nil
	if err := u.Reconfigure(); err != nil {
		return err
	}
	return u.askServer(ctx)
}

// keeping turns a prompt into one whose empty answer keeps an earlier value.
func keeping(prompt, earlier string) string {
	if earlier == "" {
		return prompt
	}
	subject, _, _ := strings.Cut(strings.TrimSuffix(prompt, ":"), " (")
	return fmt.Sprintf("%s (empty: %s):", subject, earlier)
}
