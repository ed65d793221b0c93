// Package heal is `steward member heal`: a recovery of one master without a person. Package recovery decides,
// and package local takes the steps.
package heal
