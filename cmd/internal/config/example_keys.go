package config

import (
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"

	"etcd-steward/internal/input"
)

// The public keys that steward.yaml.example had until 0.4.0. Their private keys are not the user's, and some
// are published as test vectors.
const exampleRecipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"

var exampleSigners = []string{
	"11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo", "PUAXw+hDiVqStwqnTRt+vJyYLM8uxJaMwM1V8Sr0Zgw",
	"/FHNjmIYoaONpH7QAjDwWAgW7RO6MwOsXeuRFUiQgCU", "wq1vLsGzHUuNIFsZLB4SaPlDBnVFtOaIaXDcsZXCCvw",
	"7Bcrk61eVjv0kyxw4SRQNMNUZ+8u/U1k6/gZaDRn4r8",
}

// ExampleKeys returns the fields that have a key of an earlier release's example.
func ExampleKeys(c *Config) (fields []string) {
	isExample := func(r age.Recipient) bool { return fmt.Sprint(r) == exampleRecipient }
	listed := *c
	listed.Encryption.RecipientsFile = ""
	own, _ := listed.effectiveRecipients()
	var all []age.Recipient
	if !input.IsPipe(c.Encryption.RecipientsFile) { // which can be read only once
		all, _ = c.effectiveRecipients() // a backup reports an unreadable file
	}
	switch {
	case slices.ContainsFunc(own, isExample):
		fields = append(fields, "encryption.recipients")
	case slices.ContainsFunc(all, isExample):
		fields = append(fields, "encryption.recipients_file")
	}
	for _, pin := range append(c.Trust.pins(), pinLine{field: "trust.roster_key", line: c.Trust.RosterKey}) {
		isPinned := func(key string) bool { return strings.Contains(pin.line, key) }
		if slices.ContainsFunc(exampleSigners, isPinned) {
			fields = append(fields, pin.field)
		}
	}
	return slices.Compact(fields)
}
