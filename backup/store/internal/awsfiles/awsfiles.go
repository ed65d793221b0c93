// Package awsfiles limits the files that AWS's SDK reads into memory by itself, and notices their changes.
package awsfiles

import (
	"cmp"
	"crypto/sha256"
	"os"

	"github.com/aws/aws-sdk-go-v2/config"

	"etcd-steward/internal/input"
)

// maxFile has room for the generated profiles of a large organization.
const maxFile = 16 << 20

// Check returns an error if a shared file, or one that the environment names, is too large.
func Check() error {
	env, _ := config.NewEnvConfig() // the SDK reports invalid variables
	return input.Check(maxFile, append(sharedFiles(env),
		env.CustomCABundle, env.WebIdentityTokenFilePath, os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"))...)
}

// Digest returns a value that changes with the content of the shared files.
func Digest() [sha256.Size]byte {
	env, _ := config.NewEnvConfig()
	var all []byte
	for _, path := range sharedFiles(env) {
		if !input.IsPipe(path) {
			text, _ := input.ReadFile(path, maxFile) // a missing file has no keys
			all = append(append(all, text...), 0)
		}
	}
	return sha256.Sum256(all)
}

func sharedFiles(env config.EnvConfig) []string {
	return []string{
		cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename()),
		cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename()),
	}
}
