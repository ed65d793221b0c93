// Package crondir lists the files that a backup job has left in a directory, and tells their dates. It reads
// no content, and follows no link below the directory.
package crondir
