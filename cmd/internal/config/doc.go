// Package config reads the YAML file that both programs share, and records where each value came from. An
// unknown, repeated or contradictory field is an error that names its line. Files whose permissions expose a
// secret are refused.
//
// [Load] returns the daemon's configuration, which is complete. [Resolve] returns that of a command, in which
// the store and the encryption may still be missing. config.go has the fields, and select.go decides which
// etcd and which cluster a command means.
//
// [CredentialFacts] describe a machine's secrets, for package health to judge. They contain no secret.
package config
