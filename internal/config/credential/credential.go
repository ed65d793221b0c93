// Package credential has what package config knows about a machine's secrets, for package health to judge.
package credential

import "time"

// Facts contain no secret.
type Facts struct {
	// Unused are the names of the credentials that the configuration has no use for.
	Unused []string
	Tokens []Token
}

// A Token is a SAS token with a date.
type Token struct {
	Copy string // "" for the store in use
	File string // that a person replaces
	End  time.Time
}
