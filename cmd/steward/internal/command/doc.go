// Package command is what all commands of steward share: flags, configuration, output and the audit log.
package command
