// Package recordtest runs a recorder for tests: with short intervals, and with a way to wait for it.
package recordtest
