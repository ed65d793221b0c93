// Package local is this machine's part in `steward recover`. It gathers the facts that package recovery
// judges, and takes a step by calling the operation of the command that a person would type. So each step has
// that command's gates, journal, rollback and entry in the audit log.
package local
