package coord

import "etcd-steward/backup/repo/object"

// Marks are the notes in a repository. They guide people and schedules. No restore depends on them, and a
// lost one costs at most a repetition.
type Marks struct{ docs *object.Documents }

// MarksOf returns the marks among a repository's documents.
func MarksOf(docs *object.Documents) Marks { return Marks{docs} }
