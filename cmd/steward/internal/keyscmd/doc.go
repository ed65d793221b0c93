// Package keyscmd has the commands that read keys at a restore point.
package keyscmd
