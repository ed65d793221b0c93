// Package awsfiles limits the files that AWS's SDK reads into memory by itself.
package awsfiles

import (
	"cmp"
	"os"

	"github.com/aws/aws-sdk-go-v2/config"

	"etcd-steward/internal/input"
)

// maxFile has room for the generated profiles of a large organization.
const maxFile = 16 << 20

// Check returns an error if a shared file, or one that the environment names, is too large.
func Check() error {
	env, _ := config.NewEnvConfig() // the SDK reports invalid variables
	return input.Check(maxFile,
		cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename()),
		cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename()),
		env.CustomCABundle, env.WebIdentityTokenFilePath, os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"))
}
