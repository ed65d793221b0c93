package store

import (
	"cmp"
	"context"
	"crypto/sha256"
	"os"

	"github.com/aws/aws-sdk-go-v2/config"

	"etcd-steward/internal/input"
)

// FindAWSKeys returns the keys and the region that this user has in the environment or in AWS's shared files,
// and where the keys are. A profile overrides the environment, whose keys count only withEnvironment. Fields
// that were not found are empty.
func FindAWSKeys(ctx context.Context, profile string, withEnvironment bool) (found S3Options, place string) {
	if checkAWSFiles() != nil {
		return found, "" // opening the store reports it
	}
	env, _ := config.NewEnvConfig()
	name := cmp.Or(profile, env.SharedConfigProfile, "default")
	shared, _ := config.LoadSharedConfigProfile(ctx, name, func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles = []string{cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename())}
		o.CredentialsFiles = []string{
			cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename()),
		}
	})
	keys, place := env.Credentials, "AWS_ACCESS_KEY_ID"
	if profile != "" || !keys.HasKeys() || !withEnvironment {
		keys, place = shared.Credentials, "the AWS profile "+name
	}
	return S3Options{
		AccessKeyID: keys.AccessKeyID, SecretAccessKey: keys.SecretAccessKey, SessionToken: keys.SessionToken,
		Region: cmp.Or(env.Region, shared.Region),
	}, place
}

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
