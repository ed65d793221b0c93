// Package backups has the operations on a repository that setup and a recovery need as well as a person: to
// take a backup, to store a node kit, and to revoke a key.
package backups
