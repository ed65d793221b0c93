// Package verify reads every byte of backups and the change log again, and reports damage. Begin reading at
// [Run].
//
// # Unsigned objects
//
// [ReviewUnsigned] finds and reads the unsigned backups and segments of a repository, for a person who
// decides whether to adopt them. It offers nothing that is damaged, or that arrived after signing began.
package verify
