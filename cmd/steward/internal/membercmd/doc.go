// Package membercmd has the commands member, defrag, compact, alarm and nospace. Package
// operation/members does the work of those that a recovery needs too.
package membercmd
