package config

import "time"

// CredentialFacts contain no secret.
type CredentialFacts struct {
	// Unused are the names of the credentials that the configuration has no use for.
	Unused []string
	Tokens []SASToken
}

// A SASToken is a SAS token with a date.
type SASToken struct {
	Copy string // "" for the store in use
	File string // that a person replaces
	End  time.Time
}
