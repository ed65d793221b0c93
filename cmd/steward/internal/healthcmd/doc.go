// Package healthcmd has the commands health, doctor, fleet and audit.
package healthcmd
