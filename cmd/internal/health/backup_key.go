package health

import (
	"fmt"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// An UntrustedKey signs this machine's backups, and is neither pinned nor on the roster.
type UntrustedKey struct {
	Host, Key string
	// Roster and List report that the configuration has a roster, or a list of allowed signers.
	Roster, List bool
	// Revoked is the refusal of a backup, if the key was trusted once.
	Revoked error
}

// judgeOwnKey leaves stewardd ready: with a flag, these backups can be restored.
func (b backupJudge) judgeOwnKey() {
	k := b.UntrustedKey
	if k == nil {
		return
	}
	f := draft{
		Text:     "this host's signing key is not trusted: other machines would not restore its backups",
		Evidence: fmt.Sprintf("no pin or roster has %s %s", k.Host, k.Key),
	}
	switch {
	case k.Revoked != nil:
		f.Evidence, f.Next = fmt.Sprintf("%s %s is revoked", k.Host, k.Key), fail.AdviceOf(k.Revoked)
	case k.Roster:
		f.Next = hint.F("with the join code: {steward setup --join}")
	case k.List:
		f.Next = hint.F("where the operator's key is: {steward backup trust add %s %s}", k.Host, k.Key)
	default:
		f.Next = hint.F("add %q to trust.hosts on every machine and on the recovery card; then: {systemctl reload stewardd}",
			k.Host+" "+k.Key)
	}
	b.add(Warning, "key-untrusted", 0, f)
}

// judgeRevocations leaves stewardd ready: anybody who can write to the store can cause this finding.
func (b backupJudge) judgeRevocations() {
	if len(b.Unverified) == 0 {
		return
	}
	evidence := b.Unverified[0]
	if more := len(b.Unverified) - 1; more > 0 {
		evidence += fmt.Sprintf("; and %d more", more)
	}
	b.add(Warning, "revocation-unverified", 0, draft{
		Text: "the store has an unverified revocation: a restore may stop and ask about it", Evidence: evidence,
		Next: hint.F("confirm or dismiss it: {steward backup trust list}"),
	})
}

func (b backupJudge) judgeExampleKeys() {
	if len(b.ExampleKeys) == 0 {
		return
	}
	b.add(Warning, "example-keys", 0, draft{
		Text:     "the configuration has keys of the example: strangers could decrypt or sign backups",
		Evidence: "in " + strings.Join(b.ExampleKeys, ", "),
		Next:     hint.F("replace or remove them on every machine and on the recovery card; then: {systemctl reload stewardd}"),
	})
}
