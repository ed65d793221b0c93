// Package backupcmd has the commands backup, identity and pause.
package backupcmd
