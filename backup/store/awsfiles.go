package store

import (
	"cmp"
	"crypto/sha256"
	"os"

	"github.com/aws/aws-sdk-go-v2/config"

	"etcd-steward/internal/input"
)

// maxAWSFile has room for the generated profiles of a large organization.
const maxAWSFile = 16 << 20

// checkAWSFiles returns an error if a shared file, or one that the environment names, is too large.
func checkAWSFiles() error {
	env, _ := config.NewEnvConfig() // the SDK reports invalid variables
	return input.Check(maxAWSFile, append(sharedAWSFiles(env),
		env.CustomCABundle, env.WebIdentityTokenFilePath, os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"))...)
}

// awsFilesDigest returns a value that changes with the content of the shared files.
func awsFilesDigest() [sha256.Size]byte {
	env, _ := config.NewEnvConfig()
	var all []byte
	for _, path := range sharedAWSFiles(env) {
		if !input.IsPipe(path) {
			text, _ := input.ReadFile(path, maxAWSFile) // a missing file has no keys
			all = append(append(all, text...), 0)
		}
	}
	return sha256.Sum256(all)
}

func sharedAWSFiles(env config.EnvConfig) []string {
	return []string{
		cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename()),
		cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename()),
	}
}
