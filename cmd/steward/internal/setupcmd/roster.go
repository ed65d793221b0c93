package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// agreeOnRoster decides who can read backups, and whether the roster must change.
func (u *setupRun) agreeOnRoster(ctx context.Context) error {
	e := &u.enrollment
	if !u.options.join {
		err := e.Lead(ctx, u.repo, setup.LeadOptions{
			NewCode: u.options.newCode, PendingKey: u.service.RosterKey, JoinCommand: u.joinCommand(),
			Settings: u.chooseSettings,
		})
		u.answers.RosterKey = e.RosterKey
		return err
	}
	code, err := u.readJoinCode(ctx)
	if err != nil {
		return err
	}
	err = e.Join(ctx, u.repo, code)
	u.answers.Shared, u.answers.RosterKey = &e.Roster.Settings, e.RosterKey
	return err
}

func (u *setupRun) readJoinCode(ctx context.Context) (code setup.JoinCode, err error) {
	if u.Given(&u.options.codeFile) {
		text, err := u.ReadFile(ctx, &u.options.codeFile, command.MaxCodeText)
		if err != nil {
			return code, err
		}
		return setup.ParseJoinCode(text)
	}
	if !u.Interactive() {
		return code, fail.New(fail.Usage, errors.New("no join code: stdin is not a terminal"), "add --code-file FILE")
	}
	const prompt = "Join code (printed on the first master; input is hidden):"
	err = u.askUntilValid(ctx, term.AskSecret, prompt, func(text string) (err error) {
		code, err = setup.ParseJoinCode(text)
		return err
	})
	return code, err
}

// pinMasters adds the masters of the roster to trust.hosts.
func (u *setupRun) pinMasters(ctx context.Context) (err error) {
	u.answers.Hosts, err = u.enrollment.Pins(ctx, u.repo)
	u.warnOfPins()
	return err
}

func (u *setupRun) warnOfPins() {
	if len(u.answers.Hosts) > len(u.before.Trust.Hosts) {
		u.Warn("--pin ignores the backups of masters that have not joined, and the verifications " +
			"and drills of machines that are not in trust.verifiers (docs/start/hardening.md)")
	}
}

// joinCommand returns the command for the other masters. It has what they need to reach the store.
func (u *setupRun) joinCommand() hint.Text {
	var words []string
	a, ca := u.answers, u.Config.S3.CAFile
	if abs, err := filepath.Abs(ca); ca != "" && err == nil {
		ca = abs
	}
	for _, f := range [][2]string{
		{"--store", a.Store},
		{"--s3-endpoint", a.Endpoint},
		{"--s3-region", a.Region},
		{"--s3-ca-file", ca},
		{"--s3-sse", a.SSE},
		{"--s3-kms-key", a.KMSKey},
		{"--etcd", u.Flags.Etcd},
	} {
		if f[1] != "" {
			words = append(words, f[0], f[1])
		}
	}
	if s3 := u.Config.S3; s3.PathStyle != (s3.Endpoint != "") {
		words = append(words, fmt.Sprint("--s3-path-style=", s3.PathStyle))
	}
	words = append(words, u.azureJoinFlags()...)
	if a.Cluster != config.DefaultCluster {
		words = append(words, "--cluster", a.Cluster)
	}
	if a.CAKeys != nil {
		words = append(words, fmt.Sprint("--ca-keys=", *a.CAKeys))
	}
	if a.Heal != nil && *a.Heal {
		words = append(words, "--heal")
	}
	return hint.F("{steward setup --join %s}", words).Elsewhere()
}
