// Package cli types the commands of steward on machines with systemd, as an operator does. It exports the
// helpers that it shares with the tests of cmd/steward.
package cli
