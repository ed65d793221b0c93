// Command steward backs up etcd clusters, verifies and restores the backups, and changes members. People type
// it, so every failure is one sentence and, where there is one, the next command to type.
package main

import (
	"os"

	"etcd-steward/cmd/steward/internal/app"
)

func main() { os.Exit(int(app.Run(app.Defaults(), os.Args[1:]))) }
