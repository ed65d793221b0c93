// Package heal is what `steward member heal` does, which is `steward recover` on a master without a person. Heal in
// package recovery decides, and package local takes the steps.
package heal
