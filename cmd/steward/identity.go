package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/repo/envelope"
	"etcd-steward/internal/term"
)

// identities loads the identities that were passed, or else the configured one.
func (s *session) identities() ([]age.Identity, error) {
	if len(s.typedIdentities) > 0 {
		return s.typedIdentities, nil
	}
	files := s.identityFiles()
	if len(files) == 0 && s.cfg.Encryption.IdentityFile != "" {
		files = []string{s.cfg.Encryption.IdentityFile}
	}
	var all []age.Identity
	for _, f := range files {
		ids, err := envelope.LoadIdentities(f)
		if err != nil {
			return nil, err
		}
		all = append(all, ids...)
	}
	return all, nil
}

func (c *call) identityFiles() []string {
	if files := c.words("identity"); len(files) > 0 {
		return files
	}
	if file := os.Getenv("STEWARD_IDENTITY"); file != "" {
		return []string{file}
	}
	return nil
}

// identityTries is how often a person is asked. Empty lines and comments of a pasted file do not count.
const identityTries = 3

// identitiesOrAsk also lets a person type an identity, or the name of its file. It is not stored.
func (s *session) identitiesOrAsk(ctx context.Context) ([]age.Identity, error) {
	ids, err := s.identities()
	if err != nil || len(ids) > 0 || s.cfg.Encryption.None || !s.interactive() {
		return ids, err
	}
	for prompt, tries := identityPrompt, 0; tries < identityTries; {
		text, err := typed(ctx, s.call,
			func() (string, error) { return term.AskSecret(s.stdin, s.stderr, prompt) })
		if err != nil || text == "" && prompt != "" {
			return nil, err
		}
		if prompt = ""; text == "" || text[0] == '#' {
			continue
		}
		if ids, err = identityFrom(text); err == nil {
			return ids, nil
		}
		s.note("%v", err)
		prompt, tries = identityPrompt, tries+1
	}
	return nil, s.usage("no identity")
}

const identityPrompt = "Age secret key, or path of the identity file (input is hidden; empty: none):"

// identityFrom reads what a person has typed. No error repeats it: it may be most of a secret.
func identityFrom(text string) ([]age.Identity, error) {
	if strings.Contains(strings.ToUpper(text), "SECRET-KEY") || strings.HasPrefix(text, "AGE-PLUGIN-") {
		return envelope.ParseIdentities(text)
	}
	if rest, ok := strings.CutPrefix(text, "~/"); ok {
		home, err := os.UserHomeDir()
		if err != nil {
			return nil, err
		}
		text = filepath.Join(home, rest)
	}
	if _, err := os.Stat(text); err != nil {
		return nil, errors.New("neither an age secret key nor the path of a file")
	}
	return envelope.LoadIdentities(text)
}
