// Package heal has `steward member heal`, which is `steward recover` on a master without a person. Heal in
// package recovery decides, and package local takes the steps.
package heal
