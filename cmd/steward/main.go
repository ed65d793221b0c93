// Command steward backs up etcd clusters, verifies and restores the backups, and changes members. People type
// it, so every failure is one sentence and, where there is one, the next command to type.
package main

import (
	"os"
)

func main() { os.Exit(int(Run(Defaults(), os.Args[1:]))) }
