// Command steward backs up etcd clusters, verifies and restores the backups, and changes members. People type
// it, so every failure is one sentence and, where there is one, the next command to type.
package main

import (
	"io"
	"log"
	"os"

	"etcd-steward/cmd/steward/internal/app"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plaintext"
)

func main() { start(app.Defaults()) }

func start(o app.Options) {
	// net/http logs to the screen if a port for gRPC alone greets it before it has asked for the metrics.
	log.SetOutput(io.Discard)
	plaintext.Main(func() fail.Code { return app.Run(o, os.Args[1:]) })
}
