// Package marks has the notes below coordination/ that daemons and commands share: verifications, the
// progress of recorders, failing jobs, drills.
package marks

import "etcd-steward/backup/repo/sealed"

// Marks are the notes in a repository. They guide people and schedules. No restore depends on them, and a
// lost one costs at most a repetition.
type Marks struct{ docs *sealed.Documents }

// Of returns the marks among a repository's documents.
func Of(docs *sealed.Documents) Marks { return Marks{docs} }
