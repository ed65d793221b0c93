// Package setupcmd has the commands setup and config.
package setupcmd
